//! One watcher for one client, event by event, with a position from which it can go on at any node.

use std::collections::VecDeque;
use std::time::Duration;

use openraft_rt::{AsyncRuntime, Instant, Select2};
use quorate::inside::{Moment, Platform};
use quorate::{Bytes, Consistency, Reason};
use quorate_core::StateRef;
use quorate_kv::api::{Event, RangeRequest};
use quorate_kv::{Refusal, Span};

use super::{Call, Progress, Watch, Watched, Watcher, revision_of};
use crate::service::{Error, Store};

/// A client hears something at least this often, so that it can tell a quiet store from a dead connection.
const PROGRESS_EVERY: Duration = Duration::from_secs(3);

/// What a client has seen of its keys. The events of a revision have the same order on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// It has all events up to this revision.
    pub(crate) revision: u64,
    /// It has so many events of the next one.
    pub(crate) events: usize,
}

/// See the module.
pub(crate) struct Feed<P: Platform> {
    watch: Watch<P>,
    /// Whole revisions, but for what was taken.
    events: VecDeque<Event>,
    position: Position,
}

impl<P: Platform> Feed<P> {
    /// Begins after a position, or after the current revision. Also returns that revision.
    pub(crate) async fn open(
        store: &Store<P>,
        span: Span,
        after: Option<Position>,
        prev_kv: bool,
    ) -> Result<(Self, u64), Error> {
        // A node that is behind would take a position from another node for one of the future.
        let view = store.view(Consistency::Linearizable).await?;
        store.rights(&view)?.read(&span)?;
        let (current, begins) = view.query(|state| (quorate_kv::revision(state), quorate_kv::compacted(state)))?;
        let position = after.unwrap_or(Position { revision: current, events: 0 });
        if position.revision.saturating_add(u64::from(position.events > 0)) > current {
            return Err(Refusal::FutureRevision.into());
        }
        let next = position.revision + 1;
        if next <= begins {
            let begins = store.scans.query(store.node(), &view, first_with_events).await??;
            if next < begins {
                return Err(Error::Compacted { begins });
            }
        }
        drop(view);
        let mut watch = Watch::new(store.clone());
        watch.add(0, Watcher { span, next, wants_puts: true, wants_deletes: true, prev_kv }).await?;
        Ok((Self { watch, events: VecDeque::new(), position }, current))
    }

    /// After all that was taken.
    pub(crate) fn position(&self) -> Position {
        self.position
    }

    /// The next event, if there is one without waiting.
    pub(crate) fn take(&mut self) -> Option<Event> {
        let event = self.events.pop_front()?;
        let revision = revision_of(&event);
        let before = if revision == self.position.revision + 1 { self.position.events } else { 0 };
        self.position = match self.events.front().map(revision_of) == Some(revision) {
            true => Position { revision: revision - 1, events: before + 1 },
            false => Position { revision, events: 0 },
        };
        Some(event)
    }

    /// Waits until there is an event to take, or until it is time to tell the position.
    pub(crate) async fn wait(&mut self) -> Result<(), Error> {
        let until = Moment::<P>::now() + PROGRESS_EVERY;
        while self.events.is_empty() {
            match P::Runtime::select2(P::Runtime::sleep_until(until), self.watch.called(true)).await {
                Select2::First(()) => return self.note_progress().await,
                Select2::Second(Call::Events) => self.read().await?,
                Select2::Second(Call::NoLeader) => return Err(Error::NotApplied(Reason::NoLeader)),
                Select2::Second(Call::Ended) => return Err(Error::NotApplied(Reason::Stopping)),
            }
        }
        Ok(())
    }

    async fn read(&mut self) -> Result<(), Error> {
        for watched in self.watch.news().await? {
            match watched {
                Watched::Events { events, .. } => self.events.extend(events),
                Watched::Compacted { begins, .. } => return Err(Error::Compacted { begins }),
                Watched::Barred { why, .. } => return Err(why.into()),
            }
        }
        let Position { revision, events: seen } = self.position;
        let seen = self.events.iter().take(seen).take_while(|event| revision_of(event) == revision + 1).count();
        self.events.drain(..seen);
        Ok(())
    }

    async fn note_progress(&mut self) -> Result<(), Error> {
        if let Progress::All(header) = self.watch.progress().await?
            && header.revision.unsigned_abs() > self.position.revision
        {
            self.position = Position { revision: header.revision.unsigned_abs(), events: 0 };
        }
        Ok(())
    }
}

/// The first revision from which no event is missing. A compaction keeps the events of its revision, but the revision at which a store began to keep
/// its history has none. Only a store that was empty then has lost nothing.
fn first_with_events(state: &dyn StateRef) -> Result<u64, Refusal> {
    let begins = quorate_kv::compacted(state);
    if quorate_kv::events(state, begins, 0)?.events.first().map(revision_of) == Some(begins) {
        return Ok(begins);
    }
    if begins > 1 {
        return Ok(begins + 1);
    }
    let (key, range_end) = (Bytes::from_static(b"\0"), Bytes::from_static(b"\0"));
    let all = RangeRequest { key, range_end, revision: 1, count_only: true, ..RangeRequest::default() };
    Ok(if quorate_kv::range(state, &all)?.count == 0 { 1 } else { 2 })
}
