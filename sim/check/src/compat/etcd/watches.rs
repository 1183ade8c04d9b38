//! The watch guarantees of etcd's robustness tests: a watch delivers every change of its keys from its start revision
//! on, once, in order, and never splits a revision. Progress notifications are accurate. Compaction is reported.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use super::request::{KeyRange, KeyValue, Write};
use super::store::{Change, Store};
use super::{Op, Operation};
use crate::history::Violation;

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::etcd_watches::*;

/// A watch delivers exactly the changes that occurred.
pub const DELIVERS_CHANGES: &str = "a watch tells every change from its start on, once and in order";
/// A client that resumes after the last event must not miss the rest of its revision.
pub const WHOLE_REVISIONS: &str = "a watch never tells a part of a revision";
/// Kubernetes considers its cache complete up to the revision of a progress notification.
pub const PROGRESS_IS_TRUE: &str = "a watch says how far it is only after all events up to there";
/// After a gap, a client must know that it has to list all keys again.
pub const GAPS_ARE_REPORTED: &str = "a watch ends by itself only where the history is gone";
/// Otherwise the response would depend on the node's other watchers.
pub const COMPACTED_IS_GONE: &str = "a watch from a revision that its node has compacted tells no changes";

/// A watch request and the messages that it received.
#[derive(Clone, Debug)]
pub struct Watch {
    /// The key range.
    pub span: KeyRange,
    /// The start revision; 0 for the next revision.
    pub from: u64,
    /// Whether events include the previous value (`prev_kv`).
    pub wants_before: bool,
    /// When the client closes the watch.
    pub until: Until,
    /// Every message that the client received, even if the node crashed afterwards.
    pub told: WatchLog,
}

/// When a client closes a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// After this many milliseconds.
    Passed(u64),
    /// Once it has caught up with the store revision at the time of the request.
    UpToDate,
}

/// The messages of a watch. All clones share one log.
#[derive(Clone, Debug, Default)]
pub struct WatchLog(Arc<Mutex<Vec<Message>>>);

/// A message that a client received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The arrival time, in nanoseconds.
    pub at_ns: u64,
    /// The store revision in the header; 0 if there is none.
    pub revision: u64,
    /// The content.
    pub says: MessageKind,
}

/// The content of a watch message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MessageKind {
    /// The watch was created.
    Begun,
    /// Events.
    Changes(Vec<Event>),
    /// There are no further events up to the message's revision.
    Progress,
    /// The watch is canceled because the history is compacted to this revision.
    Compacted(u64),
    /// The watch was canceled for another reason, or was never created.
    Ended(String),
}

/// A watch event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The key.
    pub key: String,
    /// The revision of the change.
    pub revision: u64,
    /// The previous value, if the event includes it.
    pub before: Option<KeyValue>,
    /// The new value; `None` for a delete.
    pub after: Option<KeyValue>,
}

impl WatchLog {
    /// Adds a message.
    pub fn push(&self, message: Message) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(message);
    }

    /// All messages so far.
    pub fn messages(&self) -> Vec<Message> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Watch {
    /// The revision from which the client must resume; `None` if it has to list all keys again.
    pub fn next(&self) -> Option<u64> {
        let mut next = Some(self.from).filter(|from| *from > 0);
        for message in self.told.messages() {
            next = match &message.says {
                MessageKind::Begun => next.or(Some(message.revision + 1)),
                MessageKind::Changes(events) => events.last().map(|event| event.revision + 1).max(next),
                MessageKind::Progress => next.max(Some(message.revision + 1)),
                MessageKind::Compacted(_) => return None,
                MessageKind::Ended(_) => next,
            };
        }
        next
    }
}

/// Checks the messages of all watches.
///
/// # Errors
/// The first incorrect message.
pub fn check(store: &Store, history: &[Operation]) -> Result<(), Violation> {
    let compactions: Vec<(u64, u64)> = history.iter().filter_map(compaction).collect();
    for (index, operation) in history.iter().enumerate() {
        let Op::Watch(watch) = &operation.op else { continue };
        let mut checker =
            WatchChecker { store, compactions: &compactions, watch, compacted: 0, next: None, pending: Vec::new() };
        for message in watch.told.messages() {
            checker
                .check(&message)
                .map_err(|(property, explanation)| Violation::new(property, explanation, [index]))?;
        }
    }
    Ok(())
}

/// The invocation time and the revision of a compaction request.
fn compaction(operation: &Operation) -> Option<(u64, u64)> {
    match &operation.op {
        Op::Write(Write::Compact(revision)) => Some((operation.invoke_ns, *revision)),
        _ => None,
    }
}

/// Checks one watch, message by message.
struct WatchChecker<'a> {
    store: &'a Store,
    compactions: &'a [(u64, u64)],
    watch: &'a Watch,
    /// A lower bound for the node's compaction revision when the watch was created.
    compacted: u64,
    /// The first revision that has not been delivered; `None` before the watch is created.
    next: Option<u64>,
    /// The undelivered changes, in reverse order.
    pending: Vec<&'a Change>,
}

type RuleError = (&'static str, String);

impl WatchChecker<'_> {
    fn check(&mut self, message: &Message) -> Result<(), RuleError> {
        match &message.says {
            MessageKind::Begun => self.start(message.revision),
            MessageKind::Changes(_) if (1..self.compacted).contains(&self.watch.from) => Err((
                COMPACTED_IS_GONE,
                format!("compacted at {}, but the watch delivered {message:?}", self.compacted),
            )),
            MessageKind::Changes(events) => {
                events.iter().try_for_each(|event| self.event(message, event))?;
                self.check_whole_revision(message, events)
            }
            MessageKind::Progress => self.progress(message.revision),
            MessageKind::Compacted(compacted) => self.compacted(message, *compacted),
            // A node may stop at any time.
            MessageKind::Ended(_) => Ok(()),
        }
    }

    fn start(&mut self, revision: u64) -> Result<(), RuleError> {
        let from = if self.watch.from == 0 { revision + 1 } else { self.watch.from };
        let wanted = self.store.changes_from(from).filter(|change| self.watch.span.contains(&change.key));
        self.pending = wanted.collect();
        self.pending.reverse();
        self.compacted = self.store.compacted_at(revision);
        match self.next.replace(from) {
            None => Ok(()),
            Some(_) => Err((DELIVERS_CHANGES, "the watch was created twice".to_owned())),
        }
    }

    fn event(&mut self, message: &Message, event: &Event) -> Result<(), RuleError> {
        let expected = self.pending.pop();
        let is_expected = expected.is_some_and(|expected| {
            (&expected.key, expected.revision) == (&event.key, event.revision)
                && expected.after.as_deref() == event.after.as_ref()
                && self.is_prev_kv(message, expected, event)
        });
        if is_expected && self.next.is_some() && message.revision >= event.revision {
            return Ok(());
        }
        Err((
            DELIVERS_CHANGES,
            format!("the watch delivered {event:?} at revision {}; expected {expected:?}", message.revision),
        ))
    }

    /// Whether the event has the correct previous value. A compacted value may be missing.
    fn is_prev_kv(&self, message: &Message, expected: &Change, event: &Event) -> bool {
        let may_lack = !self.watch.wants_before || expected.revision <= self.compacted_by(message);
        expected.before.as_deref() == event.before.as_ref() || (may_lack && event.before.is_none())
    }

    /// The highest compaction that a client had requested by then. Auto-compaction counts at any time, since its time
    /// is not known here.
    fn compacted_by(&self, message: &Message) -> u64 {
        let requested = self.compactions.iter().filter(|(invoke_ns, _)| *invoke_ns <= message.at_ns);
        requested
            .map(|(_, revision)| *revision)
            .filter(|revision| *revision <= self.store.compacted())
            .fold(self.store.compacted_by_age(), u64::max)
    }

    fn check_whole_revision(&mut self, message: &Message, events: &[Event]) -> Result<(), RuleError> {
        let Some(last) = events.last().map(|event| event.revision) else { return Ok(()) };
        self.next = Some(last + 1);
        match self.pending.last() {
            Some(next) if next.revision == last => {
                Err((WHOLE_REVISIONS, format!("{message:?} lacks the change of {} in revision {last}", next.key)))
            }
            _ => Ok(()),
        }
    }

    fn progress(&mut self, revision: u64) -> Result<(), RuleError> {
        let next = self.next.unwrap_or(u64::MAX);
        if revision > self.store.revision() || next > revision + 1 {
            let what = format!("the watch reported progress to revision {revision}, but its next revision is {next}");
            return Err((PROGRESS_IS_TRUE, what));
        }
        if let Some(missing) = self.pending.last().filter(|next| next.revision <= revision) {
            return Err((
                PROGRESS_IS_TRUE,
                format!("the watch reported progress to revision {revision} without {missing:?}"),
            ));
        }
        self.next = Some(revision + 1);
        Ok(())
    }

    fn compacted(&self, message: &Message, compacted: u64) -> Result<(), RuleError> {
        let next = self.next.unwrap_or(u64::MAX);
        if next < compacted && compacted <= self.compacted_by(message) {
            return Ok(());
        }
        Err((
            GAPS_ARE_REPORTED,
            format!("the watch's next revision is {next}, but it was canceled as compacted at {compacted}"),
        ))
    }
}

impl fmt::Display for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "watch {} from {}", self.span, self.from)?;
        match self.until {
            Until::Passed(ms) => write!(f, " for {ms} ms"),
            Until::UpToDate => f.write_str(" until it is up to date"),
        }
    }
}
