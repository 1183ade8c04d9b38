//! Assembles a bucket from its URL, its keys and the environment.

use std::env;
use std::sync::Arc;

use super::blocking::BlockingBucket;
use super::directory::DirectoryBucket;
use super::encryption::Encryption;
use super::keys::Keys;
use super::location::Location;
use super::s3::{Environment, S3Bucket};
use super::threaded::ThreadedBucket;
use crate::platform::bucket::Bucket;

/// Opens `s3://bucket/prefix` or `file:///absolute/path`. It contacts nothing and creates nothing.
///
/// # Errors
/// The URL, a key or an `AWS_*` variable is invalid, or the CA bundle cannot be read.
pub(crate) fn open_bucket(url: &str, keys: Keys) -> Result<Arc<dyn Bucket>, String> {
    open_in(url, &keys, &|name| env::var(name).ok())
}

pub(super) fn open_in(url: &str, keys: &Keys, environment: Environment<'_>) -> Result<Arc<dyn Bucket>, String> {
    let location = Location::parse(url)?;
    let encryption = Encryption::new(keys)?;
    let storage: Box<dyn BlockingBucket> = match &location {
        Location::Directory(root) => Box::new(DirectoryBucket::new(root.clone())),
        Location::S3(location) => Box::new(S3Bucket::new(location, environment)?),
    };
    Ok(Arc::new(ThreadedBucket::new(location.to_string(), storage, encryption)))
}
