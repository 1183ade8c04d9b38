//! The MVCC events of a run, and the rules on what the store retains. The events come from a replay of the log on the
//! production state machine, whose results [`crate::etcd`] checks.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_check::history::Violation;
use quorate_check::log_order::FOLLOWS;
use quorate_core::{Context, StateMachine};
use quorate_kv::api::{Event, EventType};
use quorate_kv::{self as kv, Kv, KvCommand, KvError, KvResponse, PendingDelete, Retention};
use quorate_sim::subject::{Applied, Committed, VersionsByIndex};

use super::limits::{BATCH_KEYS, HISTORY_ROW};
use super::op::revision;
use super::requests::{all_keys, describe};
use crate::entries::entries;

pub(super) const CHANGES_NOTHING: &str = "a transaction that is refused for the work budget changes nothing";
const STAYS_NEAR_LIMIT: &str = "the history stays near its limit under batched writes";
const LEAVES_NO_ROWS: &str = "a revoked lease leaves no rows";

/// The readable history is at most this factor times (limit + largest entry): compaction runs at marks, before writes.
const HISTORY_FACTOR: u64 = 2;
/// The extra rows of a range read: the compaction state, and the counters and a range tombstone per batch of keys.
const RANGE_ROWS: u64 = 32;
/// Far more than any sweep of a run needs.
const SWEEP_STEPS_MAX: usize = 1_000;

#[derive(Default)]
pub(super) struct EventHistory {
    /// All events, in order.
    pub(super) events: Vec<Event>,
    /// Batches that found compacted rows, and revoked leases.
    pub(super) paced_batches: u64,
    pub(super) revoked_leases: u64,
    /// Keys that were put, and revisions that deleted keys, within the range of a pending delete.
    pub(super) puts_in_sweep: u64,
    pub(super) deletes_in_sweep: u64,
    state: BTreeMap<Bytes, Bytes>,
    /// The bytes that each entry added to the history, by its last revision.
    added_bytes: BTreeMap<u64, u64>,
    /// The most bytes that were added at once: by one entry, or from a large delete to the end of its sweep.
    largest: u64,
    added_in_sweep: u64,
}

impl EventHistory {
    pub(super) fn of(log: &Applied, versions: &VersionsByIndex) -> Result<Self, Violation> {
        let mut mvcc = Self::default();
        for (context, command) in entries(log, versions) {
            mvcc.apply(&context, command).map_err(|(property, what)| {
                let command = command.map_or_else(|| "a tick".to_owned(), |command| describe(&command.command));
                Violation::new(property, format!("at entry {}, {what}: {command}", context.log_id), [])
            })?;
        }
        Ok(mvcc)
    }

    /// The compaction revision at the end of the run.
    pub(super) fn compacted(&self) -> u64 {
        kv::compacted(&self.state)
    }

    fn apply(&mut self, context: &Context, command: Option<&Committed>) -> Result<(), RuleError> {
        let (before, first_event, backlog) = (kv::revision(&self.state).max(1), self.events.len(), self.backlog());
        let pending = kv::pending_deletes(&self.state, 0);
        let Some(Committed { command, response, .. }) = command else {
            Kv.on_deadline(context, &mut self.state);
            self.record_changes(context, before, &pending);
            return Ok(());
        };
        if Kv.apply(context, command, &mut self.state) != *response {
            return Err((FOLLOWS, format!("a replay does not give the response {:?}", KvResponse::decode(response))));
        }
        self.record_changes(context, before, &pending);
        let events = &self.events[first_event..];
        let is_batch = events.len() == BATCH_KEYS as usize && events.iter().all(|it| it.r#type() == EventType::Put);
        match (KvCommand::decode(command), KvResponse::decode(response).map(|response| response.outcome)) {
            (_, Ok(Err(KvError::TooMuchWork))) if !events.is_empty() => {
                Err((CHANGES_NOTHING, format!("{} keys changed", events.len())))
            }
            (Ok(KvCommand::LeaseRevoke { id }), Ok(Ok(_))) => self.check_revoked(context, id),
            _ if is_batch && !pending.is_empty() => self.check_length(),
            _ if is_batch => self.check_pace(&backlog).and_then(|()| self.check_length()),
            _ => Ok(()),
        }
    }

    /// The number of keys that a list returns at revision `at`.
    pub(super) fn keys_at(&self, at: u64) -> i64 {
        let (all, events) = (all_keys(at).key_range(), self.events.iter().take_while(|event| revision(event) <= at));
        let change = |event: &Event| i64::from(event.r#type() == EventType::Put) - i64::from(event.prev_kv.is_some());
        events.filter(|event| event.kv.as_ref().is_some_and(|kv| all.contains(&kv.key))).map(change).sum()
    }

    /// The most rows that a read of all keys `at` a revision visits in a store whose revision is at most `now`: one for
    /// each key and for each later change. During a sweep it also visits a range tombstone for each key with a lease,
    /// and for each put that has split one.
    pub(super) fn rows_to_read(&self, at: u64, now: u64) -> u64 {
        let (all, events) = (all_keys(at).key_range(), self.events.iter().take_while(|event| revision(event) <= now));
        let changes = events.filter_map(|event| event.kv.as_ref()).filter(|kv| all.contains(&kv.key));
        let keys: BTreeSet<_> = changes.clone().map(|kv| &kv.key).collect();
        let leased: BTreeSet<_> = changes.clone().filter(|kv| kv.lease != 0).map(|kv| &kv.key).collect();
        let later = changes.filter(|kv| kv.mod_revision.unsigned_abs() > at).count();
        (keys.len() + later + leased.len()) as u64 + self.puts_in_sweep + RANGE_ROWS
    }

    /// The state after an uninterrupted sweep. At time 0 nothing else is due.
    fn swept(&self, context: &Context) -> Cow<'_, BTreeMap<Bytes, Bytes>> {
        let mut state = Cow::Borrowed(&self.state);
        for _ in 0..SWEEP_STEPS_MAX {
            if kv::pending_deletes(&*state, 0).is_empty() {
                break;
            }
            Kv.on_deadline(&context.at(Duration::ZERO), state.to_mut());
        }
        state
    }

    /// `pending` are the deletes that were pending before the entry.
    fn record_changes(&mut self, context: &Context, before: u64, pending: &[PendingDelete]) {
        let now = kv::revision(&self.state);
        if now <= before {
            return;
        }
        let is_pending = !kv::pending_deletes(&self.state, before + 1).is_empty();
        let state = if is_pending { self.swept(context) } else { Cow::Borrowed(&self.state) };
        let events = kv::events(&*state, before + 1, usize::MAX).expect("it is not compacted yet").events;
        let added = state.range(history_row(before + 1)..).map(|(row, change)| (row.len() + change.len()) as u64).sum();
        let in_sweep = |kind| {
            let keys = events.iter().filter(|event| event.r#type() == kind).filter_map(|event| event.kv.as_ref());
            keys.filter(|kv| pending.iter().any(|delete| delete.range.contains(&kv.key))).count() as u64
        };
        self.puts_in_sweep += in_sweep(EventType::Put);
        self.deletes_in_sweep += in_sweep(EventType::Delete).min(1);
        self.events.extend(events);
        self.added_bytes.insert(now, added);
        self.added_in_sweep = added + if pending.is_empty() { 0 } else { self.added_in_sweep };
        self.largest = self.largest.max(self.added_in_sweep);
    }

    /// The oldest compacted rows that have not been removed, as many as a batch adds.
    fn backlog(&self) -> Vec<Bytes> {
        let rows = self.state.range(history_row(0)..history_row(self.compacted()));
        rows.take(BATCH_KEYS as usize).map(|(row, _)| row.clone()).collect()
    }

    fn check_pace(&mut self, backlog: &[Bytes]) -> Result<(), RuleError> {
        self.paced_batches += u64::from(!backlog.is_empty());
        match backlog.iter().filter(|row| self.state.contains_key(*row)).count() {
            0 => Ok(()),
            left => Err((
                STAYS_NEAR_LIMIT,
                format!(
                    "a write added {BATCH_KEYS} rows, and left {left} of the {} oldest compacted ones",
                    backlog.len()
                ),
            )),
        }
    }

    fn check_length(&self) -> Result<(), RuleError> {
        let (limit, largest) = (Retention::read(&self.state).bytes, self.largest);
        let bytes: u64 = self.added_bytes.range(self.compacted() + 1..).map(|(_, bytes)| bytes).sum();
        match bytes <= HISTORY_FACTOR * (limit + largest) {
            true => Ok(()),
            false => Err((
                STAYS_NEAR_LIMIT,
                format!("the history has {bytes} B; its limit is {limit} B, and the largest entry added {largest} B"),
            )),
        }
    }

    /// The row format of leases is defined in `core/kv/src/lease/`.
    fn check_revoked(&mut self, context: &Context, id: i64) -> Result<(), RuleError> {
        self.revoked_leases += 1;
        let id = id.to_be_bytes();
        let is_its = |row: &&Bytes| match row.split_first() {
            Some((b'l' | b'a', rest)) => rest.starts_with(&id),
            Some((b't', rest)) => rest.ends_with(&id),
            _ => false,
        };
        let state = self.swept(context);
        state.keys().find(is_its).map_or(Ok(()), |row| Err((LEAVES_NO_ROWS, format!("the row {row:?} is left"))))
    }
}

/// A property, and a description of its violation.
pub(super) type RuleError = (&'static str, String);

/// A key between the rows of `revision` and those of all earlier revisions.
fn history_row(revision: u64) -> Bytes {
    [&[HISTORY_ROW][..], &revision.to_be_bytes()].concat().into()
}
