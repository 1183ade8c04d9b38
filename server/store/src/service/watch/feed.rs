//! A single watcher that yields one event at a time, with a cursor for resuming at any node. Used by the REST API.

use std::collections::VecDeque;

use openraft_rt::{AsyncRuntime, Instant, Select2};
use quorate::inside::{Moment, Runtime};
use quorate::{Consistency, Reason};
use quorate_core::probe;
use quorate_kv::api::Event;
use quorate_kv::{KeyRange, KvError};

use super::batch::revision_of;
use super::{EventFilter, WatchSpec, WatchStream, WatchSync, WatchUpdate, WatchWakeup};
use crate::service::{Error, Result, Service};
use crate::tuning::WATCH;

/// A client's position in the events of its keys. The events of a revision have the same order on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FeedCursor {
    /// The client has all events up to this revision.
    pub(crate) revision: u64,
    /// The client has this many events of the next revision.
    pub(crate) events: usize,
}

pub(crate) struct EventFeed {
    watch: WatchStream,
    events: VecDeque<Event>,
    /// Whether the last event's revision has more events.
    is_fragment: bool,
    position: FeedCursor,
    /// The events that the client already had at the start, and that are still to be skipped.
    seen: FeedCursor,
}

impl EventFeed {
    /// Starts after a cursor, or after the current revision. Also returns the current revision.
    pub(crate) async fn open(
        store: &Service,
        range: KeyRange,
        after: Option<FeedCursor>,
        prev_kv: bool,
    ) -> Result<(Self, u64)> {
        // A lagging node would mistake another node's cursor for a future revision.
        let view = store.view(Consistency::Linearizable).await?;
        store.permissions(&view)?.read(&range)?;
        let current = view.query(|state| quorate_kv::revision(state))?;
        let position = after.unwrap_or(FeedCursor { revision: current, events: 0 });
        if position.revision.saturating_add(u64::from(position.events > 0)) > current {
            return Err(KvError::FutureRevision.into());
        }
        let next = position.revision + 1;
        store.check_history(&view, next).await?;
        drop(view);
        let mut watch = WatchStream::new(store.clone());
        watch
            .add(
                None,
                WatchSpec {
                    range,
                    next,
                    filter: EventFilter { prev_kv, ..EventFilter::ALL_EVENTS },
                    takes_fragments: true,
                },
            )
            .await?;
        Ok((Self { watch, events: VecDeque::new(), is_fragment: false, position, seen: position }, current))
    }

    /// The position after all events taken so far.
    pub(crate) fn position(&self) -> FeedCursor {
        self.position
    }

    /// The next event, if one is available without waiting.
    pub(crate) fn take(&mut self) -> Option<Event> {
        let event = self.has_event().then(|| self.events.pop_front())??;
        let revision = revision_of(&event);
        let before = if revision == self.position.revision + 1 { self.position.events } else { 0 };
        self.position = if self.events.front().map(revision_of) == Some(revision) {
            FeedCursor { revision: revision - 1, events: before + 1 }
        } else {
            FeedCursor { revision, events: 0 }
        };
        Some(event)
    }

    /// Waits until an event is available, or a progress notification is due.
    pub(crate) async fn wait(&mut self) -> Result<()> {
        let until = Moment::now() + WATCH.feed_progress_interval.get();
        while !self.has_event() {
            // An idle watcher must not retain the memory of a large batch.
            self.events.shrink_to(4);
            match Runtime::select2(Runtime::sleep_until(until), self.watch.wait(true)).await {
                Select2::First(()) => {
                    WATCH.feed_progress_interval.record(true);
                    return self.update_progress().await;
                }
                Select2::Second(WatchWakeup::Events) => self.read().await?,
                Select2::Second(WatchWakeup::NoLeader) => return Err(Error::NotApplied(Reason::NoLeader)),
                Select2::Second(WatchWakeup::Stopped) => return Err(Error::NotApplied(Reason::Stopping)),
            }
        }
        WATCH.feed_progress_interval.record(false);
        Ok(())
    }

    /// The last event of a fragment is held back until it is known whether it ends its revision.
    fn has_event(&self) -> bool {
        self.events.len() > usize::from(self.is_fragment)
    }

    async fn read(&mut self) -> Result<()> {
        match self.watch.next().await? {
            Some(WatchUpdate::Events { events, is_fragment, .. }) => {
                self.is_fragment = is_fragment;
                self.events.extend(events.value);
            }
            Some(WatchUpdate::Compacted { oldest, .. }) => return Err(Error::Compacted { oldest }),
            Some(WatchUpdate::Canceled { why, .. }) => return Err(why),
            None => return Ok(()),
        }
        let FeedCursor { revision, events: seen } = self.seen;
        let seen = self.events.iter().take(seen).take_while(|event| revision_of(event) == revision + 1).count();
        probe!("watch: a feed resumes within a revision", seen > 0);
        self.events.drain(..seen);
        self.seen.events -= seen;
        Ok(())
    }

    async fn update_progress(&mut self) -> Result<()> {
        self.watch.reset_progress();
        if let WatchSync::All(header) = self.watch.progress().await?
            && header.revision.unsigned_abs() > self.position.revision
        {
            self.position = FeedCursor { revision: header.revision.unsigned_abs(), events: 0 };
        }
        Ok(())
    }
}
