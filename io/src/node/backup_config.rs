//! The settings of continuous backup.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use super::on_tokio::{Keys, open_bucket};
use crate::platform::bucket::Bucket;

/// Where a cluster archives its log and its bases: see [`archive`](crate::archive). All members need the same.
///
/// The URL is `s3://bucket/prefix` or `file:///directory`. A directory must be shared by all members, or each leader
/// starts an archive of its own. The endpoint, the region and the credentials for S3 come from the variables and files
/// that the AWS tools read.
///
/// ```
/// use std::time::Duration;
///
/// use quorate::{BackupConfig, NodeConfig};
///
/// let public_key = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
/// let mut backup = BackupConfig::new("s3://backups/prod", public_key);
/// backup.retention = Duration::from_secs(30 * 24 * 60 * 60);
/// NodeConfig::durable("n1", "data/n1").backup_to(backup);
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct BackupConfig {
    /// A write is uploaded at most this long after the previous upload began. Default 10 s.
    pub interval: Duration,
    /// Every state of this period can be restored; the leader deletes older objects of its own timeline. Default 7
    /// days. Zero deletes nothing, for buckets with Object Lock or credentials that cannot delete.
    pub retention: Duration,
    url: String,
    recipients: Vec<String>,
    /// Set when a node starts.
    bucket: Option<Arc<AssertUnwindSafe<Arc<dyn Bucket>>>>,
}

impl BackupConfig {
    /// An archive that is encrypted to an [age](https://age-encryption.org) public key, such as `age-keygen` prints.
    /// Only a restore needs the secret key.
    pub fn new(url: impl Into<String>, recipient: impl Into<String>) -> Self {
        Self::unencrypted(url).add_recipient(recipient)
    }

    /// An archive whose readers can see every value that was ever written.
    pub fn unencrypted(url: impl Into<String>) -> Self {
        Self {
            interval: Duration::from_secs(10),
            retention: Duration::from_secs(7 * 24 * 60 * 60),
            url: url.into(),
            recipients: Vec::new(),
            bucket: None,
        }
    }

    /// Encrypts to one more public key. Each of the secret keys can then restore.
    #[must_use]
    pub fn add_recipient(mut self, recipient: impl Into<String>) -> Self {
        self.recipients.push(recipient.into());
        self
    }

    /// An archive in the simulator.
    #[doc(hidden)]
    pub fn in_bucket(bucket: Arc<dyn Bucket>) -> Self {
        Self { bucket: Some(Arc::new(AssertUnwindSafe(bucket))), ..Self::unencrypted("the bucket") }
    }

    /// Checks the URL and the keys, without contacting the bucket.
    ///
    /// # Errors
    /// A node would not start with these settings.
    #[doc(hidden)]
    pub fn open(&mut self) -> Result<(), String> {
        if self.bucket.is_none() {
            let bucket = open_bucket(&self.url, Keys { recipients: self.recipients.clone(), identities: Vec::new() })?;
            self.bucket = Some(Arc::new(AssertUnwindSafe(bucket)));
        }
        Ok(())
    }

    pub(crate) fn bucket(&self) -> Arc<dyn Bucket> {
        self.bucket.as_ref().expect("a node opens its bucket before it starts").0.clone()
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    pub(crate) fn recipients(&self) -> &[String] {
        &self.recipients
    }
}

impl fmt::Debug for BackupConfig {
    /// Until they are checked, the URL and the recipients may be secrets that were given by mistake.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("BackupConfig");
        fields.field("interval", &self.interval).field("retention", &self.retention).finish_non_exhaustive()
    }
}
