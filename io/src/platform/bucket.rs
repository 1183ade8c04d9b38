//! The storage of an archive: the seam behind which production has S3 or a directory, and encryption.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt, stream};

/// The content of an object, in pieces of any size.
pub type ObjectBody = BoxStream<'static, io::Result<Bytes>>;

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    /// Its name.
    pub name: String,
    /// Its size in the bucket.
    pub bytes: u64,
}

/// A part of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListingPage {
    /// In the byte order of their names.
    pub objects: Vec<ListedObject>,
    /// Whether more objects may follow. If so, `objects` is not empty.
    pub is_truncated: bool,
}

/// Immutable objects under names such as `a/b/c`, relative to the archive's URL.
///
/// After an error or a cancellation, a `put` or a `delete` may still take effect. An error names the object's URL. No
/// error or `Debug` output contains a credential.
pub trait Bucket: Debug + Send + Sync + 'static {
    /// Stores an object durably. It is listed only when it is complete, and never if `body` fails or the call is
    /// cancelled before the end of `body`. An object of that name may be kept or replaced.
    fn put(&self, name: &str, body: ObjectBody) -> BoxFuture<'static, io::Result<()>>;

    /// Reads an object. The error is `NotFound` if it does not exist, `InvalidData` if it is corrupt, and
    /// `PermissionDenied` if the credentials or the decryption keys do not suffice.
    fn get(&self, name: &str) -> ObjectBody;

    /// Lists the objects whose names start with `prefix`, and are greater than `after`.
    fn list(&self, prefix: &str, after: &str) -> BoxFuture<'static, io::Result<ListingPage>>;

    /// Deletes an object, if it exists.
    fn delete(&self, name: &str) -> BoxFuture<'static, io::Result<()>>;

    /// The CPU time that uploads have used since the last call, for encryption, checksums and sending. It excludes
    /// waits for the storage, so a distant bucket costs no more than a near one. Concurrent uploads share the sum.
    fn take_upload_cpu_time(&self) -> Duration;
}

/// All pages of a [listing](Bucket::list).
pub(crate) fn list_all(
    bucket: Arc<dyn Bucket>,
    prefix: String,
    after: String,
) -> BoxStream<'static, io::Result<ListedObject>> {
    let pages = stream::try_unfold(Some(after), move |after| {
        let listing = after.map(|after| (bucket.list(&prefix, &after), after));
        async move {
            let Some((listing, after)) = listing else { return Ok(None) };
            let ListingPage { objects, is_truncated } = listing.await?;
            let next = objects.last().filter(|_| is_truncated).map(|last| last.name.clone());
            if next.as_ref().is_some_and(|next| *next <= after) {
                return Err(io::Error::other("the bucket does not list its objects in order"));
            }
            Ok(Some((stream::iter(objects).map(Ok), next)))
        }
    });
    pages.try_flatten().boxed()
}
