//! Continuous backup, and restore to any revision or time.
//!
//! With [`NodeConfig::backup_to`](crate::NodeConfig::backup_to), the leader uploads the committed log to S3 or to a
//! directory, and from time to time a *base*: a complete backup. An [`Archive`] replays the log on a base with your
//! state machine, and compares the result with the digests that the cluster recorded. No write waits for the archive.
//!
//! ```no_run
//! # use quorate::{Bytes, Context, StateMachine, StateMut};
//! # struct Counter;
//! # impl StateMachine for Counter {
//! #     fn apply(&self, _: &Context, _: &Bytes, _: &mut dyn StateMut) -> Bytes { Bytes::new() }
//! # }
//! # async fn example(public_key: &str) -> Result<(), Box<dyn std::error::Error>> {
//! use quorate::archive::{Archive, Target};
//! use quorate::{BackupConfig, Node, NodeConfig};
//!
//! let config = NodeConfig::durable("n1", "data/n1").backup_to(BackupConfig::new("s3://backups/prod", public_key));
//!
//! // After a disaster, on one node with an empty directory:
//! let archive = Archive::open("s3://backups/prod")?.identity_file("key.txt")?;
//! let restored = archive.restore(&config, Counter, Target::Time("2027-01-01 09:30:00Z".parse()?)).await?;
//! println!("restored {}", restored.point);
//! let node = Node::start(config, Counter).await?;
//! # Ok(())
//! # }
//! ```
//!
//! For a [typed](crate::typed) state machine, pass [`Typed`](crate::typed::Typed)`(machine)`. The *revision* of your
//! own state machine is the log index, as in [`Written::log_id`](crate::Written::log_id). Keep the `apply` of an old
//! [version](crate::StateMachine::version) for as long as the archive has its entries.
//!
//! S3, directories and encryption need the Cargo feature `backup`.

mod error;
mod object;
mod protection;
mod replay;
mod restore;
mod scratch;
mod verify;

use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex};

use futures_util::TryStreamExt;
use quorate_core::archive::Catalog;
pub use quorate_core::archive::{Gap, PlanError, Point, Target, TimelineId, Timestamp, Window};

pub use self::error::ArchiveError;
pub use self::replay::Replayed;
pub use self::restore::{ArchiveBackup, ArchiveRestored};
pub use self::verify::{Verified, VerifyScope};
use crate::node::{Keys, RealDisk, open_bucket, read_text};
use crate::platform::DynDisk;
use crate::platform::bucket::{Bucket, list_all};
use crate::sync::lock;

/// An archive to list, verify or restore. Cheap to clone.
#[derive(Clone)]
pub struct Archive {
    url: String,
    keys: Keys,
    bucket: Arc<dyn Bucket>,
    disk: DynDisk,
    timeline: Option<TimelineId>,
    ignores_digests: bool,
    allows_open: bool,
    progress: Arc<Mutex<Progress>>,
}

/// One history of one cluster. A restore starts a new timeline in the same archive, and leaves the old one alone.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TimelineSummary {
    /// Its id.
    pub id: TimelineId,
    /// What it can restore, oldest first.
    pub windows: Vec<Window>,
    /// What is missing after a window.
    pub gaps: Vec<Gap>,
    /// The number of bases.
    pub bases: usize,
    /// The number of parts of the log.
    pub logs: usize,
    /// The size of both.
    pub bytes: u64,
}

/// How far the current or last operation of an [`Archive`] is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// The size of the objects that it needs; 0 while it lists the archive.
    pub total_bytes: u64,
    /// About how much of that it has read.
    pub read_bytes: u64,
    /// The last state that it has verified; `None` until it has loaded a base.
    pub verified: Option<Point>,
    /// The bytes of the restored state that it has written, after the replay.
    pub written_bytes: u64,
    /// Whether only revisions could be compared, because the cluster has no digest. That is so if an earlier version
    /// has created it from etcd's data.
    pub lacks_digests: bool,
}

impl Archive {
    /// The archive at a [URL](crate::BackupConfig). This contacts nothing.
    ///
    /// # Errors
    /// The URL is invalid, or the feature `backup` is off.
    pub fn open(url: &str) -> Result<Self, ArchiveError> {
        let bucket = open_bucket(url, Keys::default()).map_err(ArchiveError::Config)?;
        Ok(Self { url: url.to_owned(), ..Self::in_bucket(bucket, DynDisk::new(RealDisk)) })
    }

    /// An archive in the simulator.
    #[doc(hidden)]
    pub fn in_bucket(bucket: Arc<dyn Bucket>, disk: DynDisk) -> Self {
        Self {
            url: "the bucket".to_owned(),
            keys: Keys::default(),
            bucket,
            disk,
            timeline: None,
            ignores_digests: false,
            allows_open: false,
            progress: Arc::default(),
        }
    }

    /// Adds the secret keys in the text of an age identity file. After a key rotation, add the old and the new one.
    ///
    /// # Errors
    /// The text has no valid key.
    pub fn identity(mut self, text: impl Into<String>) -> Result<Self, ArchiveError> {
        self.keys.identities.push(text.into());
        self.bucket = open_bucket(&self.url, self.keys.clone()).map_err(ArchiveError::Config)?;
        Ok(self)
    }

    /// As [`identity`](Self::identity), from a file that `age-keygen` has written.
    ///
    /// # Errors
    /// The file cannot be read, or has no valid key.
    pub fn identity_file(self, path: impl AsRef<Path>) -> Result<Self, ArchiveError> {
        let path = path.as_ref();
        if path.to_string_lossy().to_ascii_uppercase().contains("AGE-SECRET-KEY-") {
            let why = "the identity must be the name of a file, not the secret key itself";
            return Err(ArchiveError::Config(why.to_owned()));
        }
        let invalid = |why: &dyn fmt::Display| ArchiveError::Config(format!("{}: {why}", path.display()));
        let text = read_text(path).map_err(|error| invalid(&error))?;
        self.identity(text).map_err(|error| invalid(&error))
    }

    /// Uses only this timeline. Without it, an operation fails if its target could mean several.
    #[must_use]
    pub fn timeline(self, timeline: TimelineId) -> Self {
        Self { timeline: Some(timeline), ..self }
    }

    /// Replays even if the result differs from the cluster's, as after a correction of `apply` without a new version.
    #[must_use]
    pub fn ignore_digests(self) -> Self {
        Self { ignores_digests: true, ..self }
    }

    /// Restores a state of the key-value store with authentication disabled, even if its cluster has enabled it later.
    /// Without this, see [`ArchiveRestored::enabled_authentication`].
    #[must_use]
    pub fn allow_open(self) -> Self {
        Self { allows_open: true, ..self }
    }

    /// The progress of an operation, for another task to display.
    pub fn progress(&self) -> Progress {
        *lock(&self.progress)
    }

    /// The timelines, and what each can restore. It needs no identity.
    ///
    /// # Errors
    /// The archive cannot be listed, or does not exist.
    pub async fn list(&self) -> Result<Vec<TimelineSummary>, ArchiveError> {
        let catalog = self.catalog().await?;
        let mut summaries = Vec::new();
        for timeline in catalog.timelines() {
            let windows = timeline.windows();
            summaries.push(TimelineSummary {
                id: timeline.id,
                gaps: windows.iter().filter_map(|window| timeline.gap_after(*window)).collect(),
                windows,
                bases: timeline.bases.len(),
                logs: timeline.logs.len(),
                bytes: timeline.bytes(),
            });
        }
        if summaries.is_empty() { Err(self.unavailable(PlanError::Empty)) } else { Ok(summaries) }
    }

    /// Lists all objects, which begins every operation.
    async fn catalog(&self) -> Result<Catalog, ArchiveError> {
        *lock(&self.progress) = Progress::default();
        self.catalog_of("").await
    }

    async fn catalog_of(&self, prefix: &str) -> Result<Catalog, ArchiveError> {
        let mut catalog = Catalog::default();
        let mut objects = list_all(self.bucket.clone(), prefix.to_owned(), String::new());
        while let Some(object) = objects.try_next().await.map_err(ArchiveError::Bucket)? {
            catalog.add(&object.name, object.bytes);
        }
        Ok(catalog)
    }

    fn unavailable(&self, error: PlanError) -> ArchiveError {
        ArchiveError::Unavailable { url: self.url.clone(), error }
    }
}

impl fmt::Debug for Archive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Archive").field("url", &self.url).field("timeline", &self.timeline).finish_non_exhaustive()
    }
}
