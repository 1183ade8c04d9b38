//! What a directory and S3 have in common: the methods of `Bucket`, blocking and without encryption.

use std::io::{self, Read, Write};

use super::cancellation::Cancellation;
use crate::platform::bucket::ListingPage;

/// Each method has the duties of its counterpart in `Bucket`. Names are valid: see [`is_valid_name`].
pub(super) trait BlockingBucket: Send + Sync {
    fn put<'a>(&'a self, name: &str, cancellation: &'a Cancellation) -> io::Result<Box<dyn ObjectWriter + 'a>>;

    fn get<'a>(&'a self, name: &str, cancellation: &'a Cancellation) -> io::Result<Box<dyn Read + 'a>>;

    fn list(&self, prefix: &str, after: &str, cancellation: &Cancellation) -> io::Result<ListingPage>;

    fn delete(&self, name: &str, cancellation: &Cancellation) -> io::Result<()>;
}

/// An object that is being written. Dropping it discards what was written.
pub(super) trait ObjectWriter: Write {
    /// Makes the object durable and visible.
    fn commit(self: Box<Self>) -> io::Result<()>;
}

/// Whether a name stays below the root of a directory bucket, and appears in its listings.
pub(super) fn is_valid_name(name: &str) -> bool {
    name.split('/').all(|segment| !segment.is_empty() && !is_hidden(segment))
}

/// Whether listings skip a file or a directory.
pub(super) fn is_hidden(file_name: &str) -> bool {
    file_name.starts_with('.') || file_name == "lost+found"
}
