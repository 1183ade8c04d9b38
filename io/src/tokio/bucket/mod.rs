//! The production buckets of an archive: a directory or S3-compatible storage, with age encryption.
//!
//! `directory` and `s3` store bytes with blocking calls (`blocking`). `threaded` makes a `Bucket` of either: it runs
//! each call on a thread of its own, where `encryption` runs too.

#[cfg(feature = "backup")]
mod blocking;
#[cfg(feature = "backup")]
mod cancellation;
#[cfg(feature = "backup")]
mod directory;
#[cfg(feature = "backup")]
mod encryption;
mod keys;
#[cfg(feature = "backup")]
mod location;
#[cfg_attr(not(feature = "backup"), path = "without_backup.rs")]
mod open;
#[cfg(feature = "backup")]
mod s3;
#[cfg(feature = "backup")]
mod threaded;

pub(crate) use keys::Keys;
pub(crate) use open::open_bucket;

#[cfg(feature = "backup")]
#[cfg(test)]
mod tests;
