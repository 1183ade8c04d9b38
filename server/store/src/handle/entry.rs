//! Keys with their values, and the conversion of values.

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use quorate_kv::api::KeyValue;
use serde::{Deserialize, Serialize};

use super::error::{Error, Result};

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision at which the key was created.
    pub create_revision: u64,
    /// The revision at which the key was last written.
    pub mod_revision: u64,
    /// How often the key has been written since it was created.
    pub version: u64,
    /// The lease with which the key ends, if any.
    pub lease: Option<LeaseId>,
}

impl Entry {
    /// The key as text. Invalid UTF-8 is replaced.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("users/ada", "admin").await?;
    /// assert_eq!(store.list("users/").await?.entries[0].key_str().strip_prefix("users/"), Some("ada"));
    /// # Ok(()) }
    /// ```
    pub fn key_str(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.key)
    }

    /// The value as text. Invalid UTF-8 is replaced.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("color", "amber").await?;
    /// assert_eq!(store.get("color").await?.ok_or("no color")?.value_str().to_uppercase(), "AMBER");
    /// # Ok(()) }
    /// ```
    pub fn value_str(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.value)
    }

    /// Decodes a value that was written as [`Json`].
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("port", Json(443)).await?;
    /// assert_eq!(store.get("port").await?.ok_or("no port")?.json::<u16>()?, 443);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Json`].
    pub fn json<'a, T: Deserialize<'a>>(&'a self) -> Result<T> {
        serde_json::from_slice(&self.value).map_err(|error| Error::json(&self.key, error))
    }

    pub(super) fn new(kv: KeyValue) -> Self {
        Self {
            key: kv.key,
            value: kv.value,
            create_revision: kv.create_revision.unsigned_abs(),
            mod_revision: kv.mod_revision.unsigned_abs(),
            version: kv.version.unsigned_abs(),
            lease: (kv.lease != 0).then_some(LeaseId(kv.lease)),
        }
    }
}

/// The id of a lease, as in etcd's API. It prints in hexadecimal, as on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId(pub i64);

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&crate::util::units::lease_text(self.0))
    }
}

/// Stores a serde type as JSON, which the REST API, the command line and the web UI show as a document.
///
/// ```
/// use quorate_store::Json;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let store = quorate_store::Store::builder(quorate_store::NodeConfig::in_memory("n1")).start().await?;
/// store.put("ports", Json([80, 443])).await?;
/// let ports: Vec<u16> = store.get("ports").await?.ok_or("no ports")?.json()?;
/// assert_eq!(ports, [80, 443]);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Json<T>(pub T);

/// What can be written as a value: bytes, text, or a serde type in [`Json`].
pub trait IntoValue {
    /// The bytes to store.
    ///
    /// # Errors
    /// The value cannot be serialized.
    fn into_value(self) -> Result<Bytes, serde_json::Error>;
}

impl<T: Serialize> IntoValue for Json<T> {
    fn into_value(self) -> Result<Bytes, serde_json::Error> {
        serde_json::to_vec(&self.0).map(Bytes::from)
    }
}

impl<T: AsRef<[u8]> + ?Sized> IntoValue for &T {
    fn into_value(self) -> Result<Bytes, serde_json::Error> {
        Ok(bytes_of(self))
    }
}

macro_rules! owned_values {
    ($($owned:ty),*) => {$(
        impl IntoValue for $owned {
            fn into_value(self) -> Result<Bytes, serde_json::Error> {
                Ok(self.into())
            }
        }
    )*};
}
owned_values!(Bytes, String, Vec<u8>);

pub(super) fn bytes_of(key: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(key.as_ref())
}

pub(super) fn value_of(key: &[u8], value: impl IntoValue) -> Result<Bytes> {
    value.into_value().map_err(|error| Error::json(key, error))
}
