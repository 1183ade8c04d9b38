//! A typed local copy of the keys with a prefix.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use bytes::Bytes;
use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::Shared;
use quorate_core::probe;
use quorate_core::wire::Reason;
use serde::de::DeserializeOwned;

use super::backend::ProgressRequest;
use super::entry::{Entry, bytes_of};
use super::error::{Error, Result};
use super::range::Range;
use super::revisions::Changes;
use super::time::{RETRY_DELAY, timeout, unless};
use super::watch::Event;
use super::{Store, locked};
use crate::runtime;

/// How often a caller that waits for a revision asks the watch how far it is.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);
/// The pause before the keys are listed again doubles up to this, while compaction keeps overtaking the listings.
const RELIST_PAUSE_MAX: Duration = Duration::from_secs(5);

/// A local copy of the keys with a prefix, with decoded values, which a background task keeps up to date.
///
/// It is always the store's state at one revision: it changes by whole revisions, and never goes back. If it falls
/// behind the history, it lists the keys again, and holds two copies meanwhile. It may lag, and stands still while the
/// process is cut off; use [`wait_for`](Self::wait_for) to read your own writes. Clones share the copy, and the task
/// ends with the last.
pub struct Mirror<T> {
    copy: Arc<LocalCopy<T>>,
    /// Dropping it ends the task.
    _used: Arc<oneshot::Sender<()>>,
}

/// The content of a [`Mirror`] at one revision.
pub struct MirrorState<T> {
    revision: u64,
    /// The revision of the last change, or of the last listing.
    changed_at: u64,
    values: BTreeMap<Bytes, (Entry, T)>,
    invalid: BTreeMap<Bytes, Error>,
}

struct LocalCopy<T> {
    state: RwLock<MirrorState<T>>,
    progress: Arc<ProgressRequest>,
    notifier: Mutex<Notifier>,
}

/// Wakes the callers that wait for the state.
#[derive(Default)]
struct Notifier {
    /// Dropping the sender completes the receivers. `None` if nobody waits.
    next_change: Option<(oneshot::Sender<()>, Shared<oneshot::Receiver<()>>)>,
    /// Why the task has ended.
    error: Option<Error>,
}

type Decoder<T> = Box<dyn Fn(&Entry) -> Result<T> + Send + Sync>;

/// The task of a mirror.
struct Follower<T> {
    store: Store,
    prefix: Bytes,
    decode: Decoder<T>,
    copy: Arc<LocalCopy<T>>,
    relist_pause: Duration,
}

impl Store {
    /// Mirrors the keys with a prefix, whose values are [`Json`](crate::Json). Returns when they are loaded.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let limits = store.mirror::<u32>("limits/").await?;
    /// limits.wait_for(store.put("limits/ada", Json(5)).await?).await?;
    /// assert_eq!(limits.get("limits/ada"), Some(5));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The keys cannot be listed. A value that cannot be decoded is no error: see [`MirrorState::invalid`].
    pub async fn mirror<T>(&self, prefix: impl AsRef<[u8]>) -> Result<Mirror<T>>
    where
        T: DeserializeOwned + Send + Sync + 'static,
    {
        self.mirror_with(prefix, |entry| entry.json()).await
    }

    /// As [`mirror`](Self::mirror), for values in any format.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("names/1", "Ada").await?;
    /// let names = store.mirror_with("names/", |entry| Ok(entry.value_str().into_owned())).await?;
    /// assert_eq!(names.get("names/1").as_deref(), Some("Ada"));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The keys cannot be listed.
    pub async fn mirror_with<T: Send + Sync + 'static>(
        &self,
        prefix: impl AsRef<[u8]>,
        decode: impl Fn(&Entry) -> Result<T> + Send + Sync + 'static,
    ) -> Result<Mirror<T>> {
        let state = RwLock::new(MirrorState::at(0));
        let copy = Arc::new(LocalCopy { state, progress: Arc::default(), notifier: Mutex::default() });
        let mut follower = Follower {
            store: self.clone(),
            prefix: bytes_of(prefix),
            decode: Box::new(decode),
            copy: copy.clone(),
            relist_pause: RETRY_DELAY,
        };
        match follower.list().await {
            Err(Error::Compacted { .. }) => follower.relist().await?,
            listed => listed?,
        }
        let (used, unused) = oneshot::channel();
        self.spawn_own(Box::pin(async move { _ = unless(unused, follower.run()).await }));
        Ok(Mirror { copy, _used: Arc::new(used) })
    }
}

impl<T> Mirror<T> {
    /// Calls `read` with the current state. The mirror does not change meanwhile, so keep it short, and do not use the
    /// mirror again inside.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// # store.put("accounts/a", Json(9)).await?;
    /// # store.put("accounts/b", Json(1)).await?;
    /// let accounts = store.mirror::<u32>("accounts/").await?;
    /// let total: u32 = accounts.read(|state| state.iter().map(|(_, balance)| balance).sum());
    /// assert_eq!(total, 10);
    /// # Ok(()) }
    /// ```
    pub fn read<R>(&self, read: impl FnOnce(&MirrorState<T>) -> R) -> R {
        self.copy.read(read)
    }

    /// A copy of one value.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let limits = store.mirror::<u32>("limits/").await?;
    /// assert_eq!(limits.get("limits/ada").unwrap_or(10), 10);
    /// # Ok(()) }
    /// ```
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<T>
    where
        T: Clone,
    {
        self.read(|state| state.get(key).cloned())
    }

    /// Waits until the mirror has all changes up to a revision, such as that of a write to any key.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let limits = store.mirror::<u32>("limits/").await?;
    /// let revision = store.put("another key", "").await?;
    /// limits.wait_for(revision).await?;
    /// assert_eq!(limits.read(|state| state.revision()), revision);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The mirror has ended: the handle has stopped, or has lost its permission.
    pub async fn wait_for(&self, revision: u64) -> Result<()> {
        loop {
            let next_change = self.copy.next_change();
            if self.read(MirrorState::revision) >= revision {
                return Ok(());
            }
            let next_change = next_change?;
            self.copy.progress.request();
            timeout(PROGRESS_INTERVAL, next_change).await;
        }
    }

    /// Waits until the mirror's keys may differ from those at a revision. Returns the mirror's revision.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let limits = store.mirror::<u32>("limits/").await?;
    /// let seen = limits.read(|state| state.revision());
    /// let revision = store.put("limits/ada", Json(5)).await?;
    /// assert_eq!(limits.changed_after(seen).await?, revision);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As for [`wait_for`](Self::wait_for).
    pub async fn changed_after(&self, revision: u64) -> Result<u64> {
        loop {
            let next_change = self.copy.next_change();
            if let Some(current) = self.read(|state| (state.changed_at > revision).then_some(state.revision)) {
                return Ok(current);
            }
            _ = next_change?.await;
        }
    }
}

impl<T> MirrorState<T> {
    /// The revision at which the store had exactly these keys.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let limits = store.mirror::<u32>("limits/").await?;
    /// assert_eq!(limits.read(|state| state.revision()), store.revision().await?);
    /// # Ok(()) }
    /// ```
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The value of a key, which includes the prefix.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("limits/ada", Json(5)).await?;
    /// let limits = store.mirror::<u32>("limits/").await?;
    /// assert!(limits.read(|state| state.get("limits/ada") > state.get("limits/bob")));
    /// # Ok(()) }
    /// ```
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<&T> {
        self.values.get(key.as_ref()).map(|(_, value)| value)
    }

    /// The entry of a key, for [`Compare::unchanged`](crate::Compare::unchanged).
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("limits/ada", Json(5)).await?;
    /// let limits = store.mirror::<u32>("limits/").await?;
    /// let unchanged = limits.read(|state| state.entry("limits/ada").map(Compare::unchanged)).ok_or("no limit")?;
    /// assert!(store.txn(Txn::new().when(unchanged).then(Op::delete("limits/ada"))).await?.succeeded);
    /// # Ok(()) }
    /// ```
    pub fn entry(&self, key: impl AsRef<[u8]>) -> Option<&Entry> {
        self.values.get(key.as_ref()).map(|(entry, _)| entry)
    }

    /// All entries with their values, in the byte order of their keys.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("limits/ada", Json(5)).await?;
    /// let limits = store.mirror::<u32>("limits/").await?;
    /// assert_eq!(limits.read(|state| state.iter().len()), 1);
    /// # Ok(()) }
    /// ```
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&Entry, &T)> + ExactSizeIterator {
        self.values.values().map(|(entry, value)| (entry, value))
    }

    /// The keys whose values cannot be decoded, and why. The other methods do not see them.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// store.put("limits/ada", "five").await?;
    /// let limits = store.mirror::<u32>("limits/").await?;
    /// assert_eq!(limits.read(|state| (state.iter().len(), state.invalid().len())), (0, 1));
    /// # Ok(()) }
    /// ```
    pub fn invalid(&self) -> impl ExactSizeIterator<Item = (&Bytes, &Error)> {
        self.invalid.iter()
    }

    fn at(revision: u64) -> Self {
        Self { revision, changed_at: revision, values: BTreeMap::new(), invalid: BTreeMap::new() }
    }

    fn set(&mut self, key: Bytes, decoded: Option<Result<(Entry, T)>>) {
        self.values.remove(&key);
        self.invalid.remove(&key);
        match decoded {
            Some(Ok(value)) => drop(self.values.insert(key, value)),
            Some(Err(error)) => drop(self.invalid.insert(key, error)),
            None => {}
        }
    }
}

impl<T> LocalCopy<T> {
    fn read<R>(&self, read: impl FnOnce(&MirrorState<T>) -> R) -> R {
        read(&self.state.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn write<R>(&self, change: impl FnOnce(&mut MirrorState<T>) -> R) -> R {
        let result = change(&mut self.state.write().unwrap_or_else(PoisonError::into_inner));
        locked(&self.notifier).next_change = None;
        result
    }

    /// Call it before the state is read, so that no change is missed.
    fn next_change(&self) -> Result<Shared<oneshot::Receiver<()>>> {
        let mut notifier = locked(&self.notifier);
        if let Some(error) = &notifier.error {
            return Err(error.clone());
        }
        let (_, changed) = notifier.next_change.get_or_insert_with(|| {
            let (sender, changed) = oneshot::channel();
            (sender, changed.shared())
        });
        Ok(changed.clone())
    }

    fn end(&self, error: Error) {
        let mut notifier = locked(&self.notifier);
        notifier.error.get_or_insert(error);
        notifier.next_change = None;
    }
}

impl<T> Follower<T> {
    async fn run(mut self) {
        // A stale listing could be older than the state.
        self.store.is_stale = false;
        let error = loop {
            let resumed = match self.follow().await {
                Error::Compacted { .. } => self.relist().await,
                error => Err(error),
            };
            match resumed {
                Ok(()) => {}
                Err(error) if error.is_transient() => runtime::sleep(RETRY_DELAY).await,
                Err(error) => break error,
            }
        };
        if !matches!(error, Error::NotApplied(Reason::Stopping)) {
            tracing::warn!(prefix = %String::from_utf8_lossy(&self.prefix), "a mirror is no longer updated: {error}");
        }
        self.copy.end(error);
    }

    /// Lists the keys after a compaction, until no other overtakes the listing.
    async fn relist(&mut self) -> Result<()> {
        loop {
            probe!("handle: a mirror lists its keys again");
            tracing::warn!(
                prefix = %String::from_utf8_lossy(&self.prefix),
                "a compaction has overtaken a mirror, which lists its keys again; if this recurs, retain more history"
            );
            runtime::sleep(self.relist_pause).await;
            self.relist_pause = RELIST_PAUSE_MAX.min(2 * self.relist_pause);
            match self.list().await {
                Err(Error::Compacted { .. }) => {}
                listed => return listed,
            }
        }
    }

    async fn list(&self) -> Result<()> {
        let mut scan = self.store.scan(&self.prefix).await?;
        let mut listed = MirrorState::at(scan.revision());
        while let Some(entry) = scan.next_entry().await? {
            let (key, decoded) = self.decode(entry);
            listed.set(key, Some(decoded));
        }
        // The old state is dropped outside the lock.
        drop(self.copy.write(|state| std::mem::replace(state, listed)));
        Ok(())
    }

    /// Applies the changes after the state's revision.
    async fn follow(&mut self) -> Error {
        let mut watch = self.store.watch_revisions(Range::prefix(&self.prefix), self.copy.read(MirrorState::revision));
        watch.start.progress = self.copy.progress.clone();
        watch.reports_progress = true;
        loop {
            match watch.next_revision().await {
                Ok(changes) => self.apply(changes),
                Err(error) => return error,
            }
            self.relist_pause = RETRY_DELAY;
        }
    }

    fn apply(&self, Changes { revision, changes }: Changes) {
        let decoded = Vec::from_iter(changes.into_iter().map(|change| match change.event {
            Event::Put(entry) => {
                let (key, decoded) = self.decode(entry);
                (key, Some(decoded))
            }
            Event::Delete { key, .. } => (key, None),
        }));
        self.copy.write(|state| {
            state.revision = revision;
            for (key, decoded) in decoded {
                state.changed_at = revision;
                state.set(key, decoded);
            }
        });
    }

    fn decode(&self, entry: Entry) -> (Bytes, Result<(Entry, T)>) {
        // Copies, because a slice would keep its whole page or message in memory.
        let entry = Entry { key: bytes_of(&entry.key), value: bytes_of(&entry.value), ..entry };
        (entry.key.clone(), (self.decode)(&entry).map(|value| (entry, value)))
    }
}

impl<T> Drop for Follower<T> {
    fn drop(&mut self) {
        self.copy.end(Error::NotApplied(Reason::Stopping));
    }
}

impl<T> Clone for Mirror<T> {
    fn clone(&self) -> Self {
        Self { copy: self.copy.clone(), _used: self._used.clone() }
    }
}

impl<T> fmt::Debug for Mirror<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mirror").finish_non_exhaustive()
    }
}

impl<T> fmt::Debug for MirrorState<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MirrorState").field("revision", &self.revision).finish_non_exhaustive()
    }
}
