//! What a watch promises, as etcd's robustness tests say it: it tells every change of its keys from its start on, once, in their order, and never a
//! part of a revision. What it says of its progress is true. If the history that it needs is gone, it says so.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use super::request::{KeyValue, Span, Write};
use super::store::{Change, Store};
use super::{Op, Operation};
use crate::history::Violation;

/// A watch tells the changes that there were.
pub const DELIVERS_CHANGES: &str = "a watch tells every change from its start on, once and in order";
/// A client that goes on after the last event must not miss the rest of its revision.
pub const WHOLE_REVISIONS: &str = "a watch never tells a part of a revision";
/// Kubernetes takes its cache for complete up to there.
pub const PROGRESS_IS_TRUE: &str = "a watch says how far it is only after all events up to there";
/// A client must know that it has to read everything again.
pub const GAPS_ARE_REPORTED: &str = "a watch ends by itself only where the history is gone";
/// Else the answer would depend on who else watches at that node.
pub const COMPACTED_IS_GONE: &str = "a watch from a revision that its node has compacted tells no changes";

/// A request to be told of changes, and what came of it.
#[derive(Clone, Debug)]
pub struct Watch {
    /// Of which keys.
    pub span: Span,
    /// From this revision on; 0: from now on.
    pub from: u64,
    /// Whether the client wants to know what was there before each change.
    pub wants_before: bool,
    /// When the client has had enough.
    pub until: Until,
    /// Everything that the client was told, also if the node died then.
    pub told: WatchLog,
}

/// When a client has had enough of a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// After so many milliseconds.
    Passed(u64),
    /// Once it knows everything up to the revision that the store had when the client asked.
    UpToDate,
}

/// The messages of a watch. All clones are the same tape.
#[derive(Clone, Debug, Default)]
pub struct WatchLog(Arc<Mutex<Vec<Message>>>);

/// What a client was told, and when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// In nanoseconds.
    pub at_ns: u64,
    /// By a store that is at this revision; 0 if it does not say.
    pub revision: u64,
    /// What it says.
    pub says: MessageKind,
}

/// What a message of a watch says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MessageKind {
    /// The watch has begun.
    Begun,
    /// Changes.
    Changes(Vec<Event>),
    /// There is nothing else up to the message's revision.
    Progress,
    /// The history begins at this revision, and the watch ends.
    Compacted(u64),
    /// It ends for another reason, or was never begun.
    Ended(String),
}

/// A change, as a watch tells it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The key.
    pub key: String,
    /// The revision that made it.
    pub revision: u64,
    /// What was there before, if the watch says so.
    pub before: Option<KeyValue>,
    /// What is there now; `None` if the key was removed.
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
    /// The revision from which on the client has to go on; `None` if it has to read everything again.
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

/// Checks everything that watches told.
///
/// # Errors
/// The first message that is wrong.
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

/// When a client asked for a compaction, and of what.
fn compaction(operation: &Operation) -> Option<(u64, u64)> {
    match &operation.op {
        Op::Write(Write::Compact(revision)) => Some((operation.invoke_ns, *revision)),
        _ => None,
    }
}

/// A watch that is followed from message to message.
struct WatchChecker<'a> {
    store: &'a Store,
    compactions: &'a [(u64, u64)],
    watch: &'a Watch,
    /// Its node had compacted at least so far when it began.
    compacted: u64,
    /// The first revision of which nothing was told yet; `None` before the watch has begun.
    next: Option<u64>,
    /// The changes that are still to be told, the next one last.
    pending: Vec<&'a Change>,
}

type RuleError = (&'static str, String);

impl WatchChecker<'_> {
    fn check(&mut self, message: &Message) -> Result<(), RuleError> {
        match &message.says {
            MessageKind::Begun => self.start(message.revision),
            MessageKind::Changes(_) if (1..self.compacted).contains(&self.watch.from) => {
                Err((COMPACTED_IS_GONE, format!("the history began at {}, and it told {message:?}", self.compacted)))
            }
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
            Some(_) => Err((DELIVERS_CHANGES, "it began twice".to_owned())),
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
            format!("it told {event:?} at revision {}, and next comes {expected:?}", message.revision),
        ))
    }

    /// Whether the event says rightly what was there before. What is older than the history may be gone.
    fn is_prev_kv(&self, message: &Message, expected: &Change, event: &Event) -> bool {
        let may_lack = !self.watch.wants_before || expected.revision <= self.compacted_by(message);
        expected.before.as_deref() == event.before.as_ref() || (may_lack && event.before.is_none())
    }

    /// The furthest compaction that somebody had asked for by then. When the history was cut for its age is not known here.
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
            let what = format!("it said that it is at revision {revision}, and goes on with {next}");
            return Err((PROGRESS_IS_TRUE, what));
        }
        if let Some(missing) = self.pending.last().filter(|next| next.revision <= revision) {
            return Err((
                PROGRESS_IS_TRUE,
                format!("it said that it is at revision {revision}, and lacks {missing:?}"),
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
            format!("it goes on with revision {next}, and ended since the history begins at {compacted}"),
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
