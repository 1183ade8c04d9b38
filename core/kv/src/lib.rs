//! The key-value machine: JSON documents under byte-string keys, with etcd's revisions.
//!
//! One revision counts the successful writes of the whole store; an empty store is at revision 0 and the first write
//! makes it 1 (etcd starts at 1; this is the one difference). Every key remembers the revision that created it, the
//! revision that last changed it, and how many times it was written since it was created. A put on a deleted key
//! creates it again, at version 1. Deleting a key that is not there changes nothing, the revision included. A write may
//! have a [`Condition`]. If that does not hold, the write changes nothing either.
//!
//! Documents are kept exactly as they were sent, byte for byte, without the whitespace around them: no number is
//! converted to a float, no duplicate member is dropped, nothing is reordered. See [`Document`].
//!
//! ```
//! use std::collections::BTreeMap;
//!
//! use bytes::Bytes;
//! use quorate_core::{Context, LogId, StateMachine};
//! use quorate_kv::{Command, Document, Kv, Outcome, Response};
//!
//! let document = Document::parse(&Bytes::from_static(b" 9007199254740993 ")).expect("it is JSON");
//! let command = Command::Put { key: Bytes::from_static(b"answer"), document, condition: None }.encode();
//!
//! let mut state = BTreeMap::new();
//! let answer = Kv.apply(&Context::new(LogId::new(1, 0)), &command, &mut state);
//!
//! let answer = Response::decode(&answer).expect("the machine answers with a response");
//! assert_eq!(answer.outcome, Outcome::Put { create_revision: 1, version: 1 });
//! // CachedResponse to the byte: no float has rounded it.
//! assert_eq!(quorate_kv::get(&state, b"answer").expect("it was put").value, "9007199254740993");
//! ```
//!
//! # Layout
//!
//! All integers are little-endian `u64`.
//!
//! ```text
//! key                    value
//! 'm' "revision"         revision
//! 'k' <key bytes>        create_revision | mod_revision | version | document bytes
//! ```
//!
//! Other kinds of records can get other first bytes. A changed format of an existing kind needs a new first byte, too, or a flag in the record:
//! `record.rs` has all of its parts.
//!
//! # A history
//!
//! [`Command`]s are what the store got from the beginning. [`Action`]s are transactions with the messages of etcd's API ([`api`]), leases and
//! compactions. With the first of them the store begins to keep its history, so that it can be read at earlier [revisions](range) and
//! [watched](events). `history.rs`, `retention.rs` and `lease.rs` have their rows. The history goes back as far as [`Retention`] says, or to where somebody
//! has compacted it.
//!
//! A command or an action that is wrapped in a [`IdempotentCommand`] is applied only once, however often it is proposed. Who may do what is in [`auth`].

pub mod api;
pub mod auth;
mod backup;
mod command;
mod document;
mod error;
mod idempotency;
mod import;
#[doc(hidden)]
pub mod json;
mod key_range;
mod key_range_set;
mod lease;
mod members;
mod mvcc;
mod quota;
mod read;
mod rows;
mod stats;
#[cfg(test)]
mod tests;
mod txn;

use crate::lease::expiry;
use crate::mvcc::compaction;
use crate::mvcc::history;
use crate::mvcc::layout;
use crate::mvcc::sweep;
use std::time::Duration;

use bytes::Bytes;

pub use backup::LastBackup;
pub use command::condition::Condition;
pub use command::legacy::{Command, Malformed, Outcome, Response};
pub use command::put::Put;
pub use command::{Action, Answer, Done};
pub use document::{DEPTH_MAX, Document, NotJson};
pub use error::KvError;
pub use idempotency::{CachedResponse, IdempotentCommand, IdempotentResponse};
pub use import::{Import, NotImported};
pub use key_range::KeyRange;
pub use lease::{Lease, TTL_S_MAX, TTL_S_MIN, attached, each_attached, each_lease, lease, leases};
pub use members::{Alarm, MemberRegistry, MemberSlot};
pub use mvcc::count::RemainingCount;
pub use mvcc::events::{
    Events, UnreadEvent, changes_of, compacted, each_change, events, events_in, first_event_revision,
};
pub use mvcc::last_change::{LastChange, last_change, lease_deleted_at};
pub use mvcc::listing::{ListPage, Listing};
pub use mvcc::range::{Reserve, range, range_page, range_within};
pub use mvcc::range_stream::{MeasuredRange, RangeStream};
pub use mvcc::range_tombstone::{PendingDelete, pending_deletes};
pub use mvcc::record::Revision;
pub use mvcc::retention::{Retention, compacted_for_size};
pub use mvcc::state::{SKIPPED_BY_NEW_CLUSTER, cluster, keeps_history, last_compaction};
pub use mvcc::versions::{StoredValue, Versions, stored, value_len, versions};
pub use quota::Settings;
pub use read::{KeyValue, Page, Scan, get, list};
pub use rows::{is_row_of_key, revision};
pub use stats::contents::Contents;
pub use stats::prefix_usage::{PrefixUsage, UsageByPrefix, prefix_usage};
pub use stats::{Usage, check_readable, hash, uncounted_bytes, usage};
pub use txn::budget::txn_work;
pub use txn::{read_short_txn, read_short_txn_within, read_txn, read_txn_within};

use mvcc::compaction::Trigger;
use mvcc::record::{Record, SkipLinks};
use mvcc::retention::limit_history;
use mvcc::state::HistoryState;
use mvcc::write::{NewValue, WriteTxn};
use quorate_core::{Context, Layout, StateMachine, StateMut, StateRef, Value};
use rows::RevisionCounter;

/// The longest key, in bytes. This is part of the format, and the same on every replica: [`Kv`] refuses longer keys, and the
/// empty one. Even if every byte is percent-encoded, such a key fits into the 64 KiB that HTTP servers allow for a request line.
pub const KEY_BYTES_MAX: usize = 4096;

/// What a front end accepts. Replicas may have different limits: [`Kv`]'s `apply` does not use them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The longest document, in bytes, whitespace around it included.
    pub value_bytes_max: usize,
    /// Items in a page when the request names no limit.
    pub page_items_default: usize,
    /// The most items that a request may ask for.
    pub page_items_max: usize,
    /// A page ends with the item that makes its keys and documents longer than this many bytes.
    pub page_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { value_bytes_max: 1 << 20, page_items_default: 100, page_items_max: 1000, page_bytes_max: 4 << 20 }
    }
}

/// The key-value state machine. It answers every command with an encoded [`Response`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Kv;

/// From this version on the store can have a history, with transactions and leases. It begins with the first [`Action`], so a store that only gets
/// [`Command`]s costs what it did before.
const HISTORY: u32 = 1;
/// From this version on it can have [`Settings`], a [`MemberRegistry`] and the receipts of [`IdempotentCommand`], and it takes revisions below 2 as etcd does.
const QUOTAS: u32 = 2;
/// The first version of the machine in which the work of `apply` is bounded: transactions have a [budget](Settings::work_max), large
/// deletes are [swept](PendingDelete) in steps, compaction resumes within a revision, revoked leases leave no rows, each user has a share of the
/// receipts, and renewing a lease needs a permission.
pub const BOUNDED: u32 = 4;

impl StateMachine for Kv {
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        if context.version < auth::VERSION {
            return write_idempotent(context, None, command, state);
        }
        auth::apply(context.version, command, state, |user, command, state| {
            write_idempotent(context, user, command, state)
        })
    }

    fn version(&self) -> u32 {
        BOUNDED
    }

    fn layout(&self) -> Layout {
        layout::layout()
    }

    fn next_deadline(&self, context: &Context, state: &dyn StateRef) -> Option<Duration> {
        let history = HistoryState::read(state).filter(|_| context.version >= HISTORY)?;
        // Old rows go as soon as the cluster calls, whatever the time is.
        let is_sweeping = || RevisionCounter::read(state).is_some_and(|current| current.is_sweeping);
        let history = if history.is_compacting() || is_sweeping() { context.time } else { history.due.expires };
        Some(expiry::next_deadline(state).map_or(history, |lease| lease.min(history)))
    }

    fn on_deadline(&self, context: &Context, state: &mut dyn StateMut) {
        let Some(current) = RevisionCounter::read(state).filter(|_| context.version >= HISTORY) else { return };
        let Some(history) = limit_history(state, context, current, Trigger::Tick) else { return };
        let step = sweep::step_size(context.version, history.quota);
        if current.is_sweeping {
            sweep::step(state, step);
        }
        expiry::expire(state, context, step);
    }
}

/// Applies a write that may have a name. Its receipt counts against the share of `user`.
fn write_idempotent(context: &Context, user: Option<&str>, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
    if context.version < IdempotentCommand::VERSION || !IdempotentCommand::matches(command) {
        return write(context, command, state);
    }
    let (user, write) = (user.filter(|_| context.version >= BOUNDED), |command: &_, state: &mut dyn StateMut| {
        write(context, command, state)
    });
    match IdempotentCommand::from_command(command) {
        Ok(idempotent) => idempotent.apply(context.time, user, state, write).into_response(),
        Err(malformed) => Response::invalid(revision(state), malformed.0).encode(),
    }
}

/// Applies a command or an action.
fn write(context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
    let Some(current) = RevisionCounter::read(state) else {
        // To continue from a guess would give out revisions twice.
        return Response::invalid(0, "the stored revision is damaged").encode();
    };
    let current = if current.is_sweeping { sweep::before_write(state, context.version, current) } else { current };
    let knows_history = context.version >= HISTORY;
    let history = knows_history.then(|| limit_history(state, context, current, Trigger::Write)).flatten();
    if knows_history && Action::begins(command) {
        return match Action::decode(command) {
            Ok(action) if action.version() > context.version => {
                Response::invalid(current.revision, command::UNKNOWN_PARTS.0).encode()
            }
            Ok(action) => {
                let response = action.apply(context, current, history, state);
                let is_behind = current.is_sweeping || history.is_some_and(|history| history.is_compacting());
                if context.version >= BOUNDED && is_behind {
                    compaction::keep_pace(state, current);
                }
                response.encode()
            }
            Err(malformed) => Response::invalid(current.revision, malformed.0).encode(),
        };
    }
    let quota = history.map(|history| history.quota).unwrap_or_default();
    let response = match Command::decode(command) {
        Ok(command) => match quota.check_write(current, matches!(command, Command::Put { .. })) {
            Ok(()) => run(command, current, history.is_some(), state),
            Err(error) => Response::invalid(current.revision, &error.to_string()),
        },
        Err(malformed) => Response::invalid(current.revision, malformed.0),
    };
    response.encode()
}

fn run(command: Command, current: RevisionCounter, keeps_history: bool, state: &mut dyn StateMut) -> Response {
    let key = command.key();
    if key.is_empty() || key.len() > KEY_BYTES_MAX {
        return Response::invalid(current.revision, "the key is empty or too long");
    }
    let old = history::current(state, key);
    let mod_revision = old.as_ref().map(|old| old.at.main);
    if command.condition().is_some_and(|condition| !condition.holds(mod_revision)) {
        return Response { revision: current.revision, outcome: Outcome::Missed { mod_revision } };
    }
    match command {
        Command::Put { key, document, .. } => {
            let new = NewValue { value: document.into_bytes().into(), lease: 0, is_json: true };
            let record = match keeps_history {
                false => put_without_history(state, &key, current.revision + 1, old.as_ref(), new.value),
                true => WriteTxn::new(state, current).put(&key, new).0,
            };
            let Record { create_revision, version, at, .. } = record;
            Response { revision: at.main, outcome: Outcome::Put { create_revision, version } }
        }
        Command::Delete { key, .. } => {
            let deleted = old.is_some();
            let revision = current.revision + u64::from(deleted);
            if deleted && keeps_history {
                WriteTxn::new(state, current).delete(&key);
            } else if deleted {
                state.delete(&rows::row(rows::RECORD, &key));
                RevisionCounter { revision, ..RevisionCounter::default() }.write(state);
            }
            Response { revision, outcome: Outcome::Delete { deleted } }
        }
    }
}

/// What a store without a history does, and all stores did in version 0.
fn put_without_history(
    state: &mut dyn StateMut,
    key: &[u8],
    revision: u64,
    old: Option<&Record>,
    value: Value,
) -> Record {
    let (create_revision, version) = old.map_or((revision, 1), |old| (old.create_revision, old.version + 1));
    let (at, links) = (Revision { main: revision, sub: 0 }, SkipLinks::short(version));
    let record = Record { create_revision, at, version, lease: 0, is_json: true, links, value };
    state.put_value(rows::row(rows::RECORD, key).into(), record.encode());
    RevisionCounter { revision, ..RevisionCounter::default() }.write(state);
    record
}
