//! Watches that deliver whole revisions.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, StreamExt};

use super::Store;
use super::backend::{Batch, Items, WatchStart};
use super::entry::Entry;
use super::error::{Error, Result};
use super::range::Range;
use super::watch::Event;

/// More frequent progress requests would only load the node.
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(10);

/// All changes of the watched keys in one revision, such as those of one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Changes {
    /// The watch has now reported everything up to this revision.
    pub revision: u64,
    /// Empty if this only reports [progress](RevisionWatch::with_progress).
    pub changes: Vec<Change>,
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// What has happened.
    pub event: Event,
    /// With [`RevisionWatch::with_previous`], the entry before the change. `None` if the key is new, or if a compaction
    /// at exactly this revision has removed the entry.
    pub previous: Option<Entry>,
}

/// As a [`Watch`](crate::Watch), but each item is a whole revision, so a consumer never sees half a transaction. It
/// holds one revision in memory, however large that is. Waiting for an item is cancel safe.
#[must_use = "streams do nothing unless polled"]
pub struct RevisionWatch {
    store: Store,
    pub(super) start: WatchStart,
    /// `None` until the first poll.
    batches: Option<Items<Batch>>,
    /// The last may be incomplete.
    revisions: VecDeque<Changes>,
    complete: u64,
    pub(super) reports_progress: bool,
    progress_interval: Option<Duration>,
    progress_timer: Option<BoxFuture<'static, ()>>,
}

impl Store {
    /// Watches the changes of a range that are **later** than `revision`, one whole revision at a time.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let mut watch = store.watch_revisions(Range::prefix("accounts/"), store.revision().await?);
    /// let moved = store.txn(Txn::new().then(Op::put("accounts/a", "9")).then(Op::put("accounts/b", "1"))).await?;
    /// let next = watch.next_revision().await?;
    /// assert_eq!((next.revision, next.changes.len()), (moved.revision, 2));
    /// # Ok(()) }
    /// ```
    pub fn watch_revisions(&self, range: Range, revision: u64) -> RevisionWatch {
        RevisionWatch {
            store: self.clone(),
            start: range.watch_after(revision),
            batches: None,
            revisions: VecDeque::new(),
            complete: revision,
            reports_progress: false,
            progress_interval: None,
            progress_timer: None,
        }
    }
}

impl RevisionWatch {
    /// Adds the previous entry to each change. Call it before the first item is read.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let revision = store.put("color", "red").await?;
    /// store.put("color", "amber").await?;
    /// let mut watch = store.watch_revisions(Range::key("color"), revision).with_previous();
    /// let change = watch.next_revision().await?.changes.remove(0);
    /// assert_eq!(change.previous.ok_or("no previous")?.value, "red");
    /// # Ok(()) }
    /// ```
    pub fn with_previous(mut self) -> Self {
        self.start.with_previous = true;
        self
    }

    /// Reports the store's revision at about this interval while only other keys change. A consumer that saves it can
    /// resume there, even if its own keys have not changed for longer than the history lasts.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let watch = store.watch_revisions(Range::key("quiet"), store.revision().await?);
    /// let revision = store.put("other", "").await?;
    /// let progress = watch.with_progress(Duration::from_millis(10)).next_revision().await?;
    /// assert_eq!((progress.revision, progress.changes.len()), (revision, 0));
    /// # Ok(()) }
    /// ```
    pub fn with_progress(mut self, interval: Duration) -> Self {
        self.reports_progress = true;
        self.progress_interval = Some(interval.max(PROGRESS_INTERVAL_MIN));
        self
    }

    /// Waits for the next revision, like the stream's `next`.
    ///
    /// ```
    #[doc = include_str!("../doctest/store.txt")]
    /// let mut watch = store.watch_revisions(Range::prefix(""), store.revision().await?);
    /// let revision = store.put("color", "red").await?;
    /// assert_eq!(watch.next_revision().await?.revision, revision);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// See [`Watch`](crate::Watch).
    pub async fn next_revision(&mut self) -> Result<Changes> {
        self.next().await.unwrap_or_else(|| Err(Error::watch_ended()))
    }

    fn add(&mut self, batch: Batch) {
        for mut event in batch.events {
            let previous = event.prev_kv.take().map(Entry::new);
            let change = Change { event: Event::new(event), previous };
            let revision = change.event.revision();
            match self.revisions.back_mut() {
                Some(last) if last.revision == revision => last.changes.push(change),
                _ => self.revisions.push_back(Changes { revision, changes: vec![change] }),
            }
        }
        // A batch may be complete beyond its last event, and a later response would then report nothing new.
        let queued = self.revisions.back().map_or(self.complete, |last| last.revision.max(self.complete));
        if self.reports_progress && batch.complete > queued {
            self.revisions.push_back(Changes { revision: batch.complete, changes: Vec::new() });
        }
        self.complete = self.complete.max(batch.complete);
    }

    fn poll_progress_timer(&mut self, cx: &mut Context<'_>) {
        let Some(interval) = self.progress_interval else { return };
        while self.progress_timer.get_or_insert_with(|| self.store.sleep(interval).boxed()).poll_unpin(cx).is_ready() {
            self.start.progress.request();
            self.progress_timer = None;
        }
    }
}

impl Stream for RevisionWatch {
    type Item = Result<Changes>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            if this.revisions.front().is_some_and(|first| first.revision <= this.complete) {
                return Poll::Ready(this.revisions.pop_front().map(Ok));
            }
            this.poll_progress_timer(cx);
            let batches = this.batches.get_or_insert_with(|| this.store.batches(this.start.clone()));
            match ready!(batches.poll_next_unpin(cx)) {
                Some(Ok(batch)) => this.add(batch),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            }
        }
    }
}

impl fmt::Debug for RevisionWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RevisionWatch").field("store", &self.store).finish_non_exhaustive()
    }
}
