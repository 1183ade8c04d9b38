//! The keys at every revision, and the rules of the quota. Production's machine applies the log once more for that: [`crate::etcd`] checks the
//! machine, and here the services above it are judged.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_check::history::Violation;
use quorate_check::log_order::FOLLOWS;
use quorate_core::{Context, StateMachine};
use quorate_kv::api::{KeyValue, RangeRequest, Request};
use quorate_kv::{self as kv, Action, Answer, Kv, Refusal, Roll};
use quorate_sim::subject::{Applied, Committed, Versions};

use crate::entries::entries;

const COUNTS_BYTES: &str = "a store counts the bytes that it keeps";
const REFUSES_GROWTH: &str = "a store refuses to grow exactly at its quota or under an alarm";

/// The first version of the machine that has a roll.
pub(super) const VERSION: u32 = 2;
/// What a value counts besides its bytes and those of its key.
const OVERHEAD_BYTES: usize = 64;

#[derive(Default)]
pub(super) struct Past {
    pub(super) revisions: BTreeMap<u64, Revision>,
    state: BTreeMap<Bytes, Bytes>,
}

pub(super) struct Revision {
    keys: Vec<KeyValue>,
    /// What made it; `None`: a lease expired.
    pub(super) cause: Option<Action>,
    /// How far the store was compacted before the next one.
    pub(super) compacted: u64,
}

impl Revision {
    /// The oldest key of a queue.
    pub(super) fn first(&self, name: &str) -> Option<&KeyValue> {
        self.keys.iter().filter(|kv| kv.key.starts_with(name.as_bytes())).min_by_key(|kv| kv.create_revision)
    }
}

impl Past {
    pub(super) fn of(log: &Applied, versions: &Versions) -> Result<Self, Violation> {
        let mut past = Self::default();
        for (context, command) in entries(log, versions) {
            match command {
                Some(command) => past.apply(&context, command)?,
                None => Kv.on_deadline(&context, &mut past.state),
            }
            past.note(command.and_then(|command| Action::decode(&command.command).ok()));
            past.check_count()?;
        }
        Ok(past)
    }

    fn apply(&mut self, context: &Context, command: &Committed) -> Result<(), Violation> {
        let (usage, alarms) = (kv::usage(&self.state), Roll::read(&self.state).alarms);
        let (action, answer) = (Action::decode(&command.command), Answer::decode(&command.response));
        let what =
            || format!("{action:?} at {} was answered {answer:?}, with {usage:?} and {alarms:?}", command.at.index);
        if Kv.apply(context, &command.command, &mut self.state) != command.response {
            return Err(Violation::new(FOLLOWS, what(), []));
        }
        let quota = usage.settings.unwrap_or_default().quota_bytes;
        let is_full = !alarms.is_empty() || (quota > 0 && usage.used_bytes >= Some(quota));
        let is_refused = answer.as_ref().is_ok_and(|answer| answer.outcome == Err(Refusal::NoSpace));
        // While it compacts, each command frees some space first.
        if !usage.is_compacting && is_refused != (is_full && action.as_ref().is_ok_and(grows)) {
            return Err(Violation::new(REFUSES_GROWTH, what(), []));
        }
        Ok(())
    }

    fn note(&mut self, cause: Option<Action>) {
        let (now, compacted) = (kv::revision(&self.state), kv::compacted(&self.state));
        let next = self.revisions.last_key_value().map_or(1, |(last, _)| last + 1);
        for revision in next.max(compacted)..=now {
            let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
            let found = kv::range(&self.state, &RangeRequest { revision: revision.cast_signed(), ..all });
            let keys = found.expect("it is not compacted").kvs;
            self.revisions.insert(revision, Revision { keys, cause: cause.clone(), compacted });
        }
        self.revisions.entry(now).and_modify(|newest| newest.compacted = compacted);
    }

    /// Every value that can still be read counts once.
    fn check_count(&self) -> Result<(), Violation> {
        let (usage, begins) = (kv::usage(&self.state), kv::compacted(&self.state));
        let Some(used) = usage.used_bytes.filter(|_| !usage.is_compacting) else { return Ok(()) };
        let values = self.revisions.range(begins..).flat_map(|(at, revision)| {
            revision.keys.iter().filter(move |kv| *at == begins || *at == kv.mod_revision.unsigned_abs())
        });
        let kept: usize = values.map(|kv| kv.key.len() + kv.value.len() + OVERHEAD_BYTES).sum();
        if used == kept as u64 {
            return Ok(());
        }
        let what = format!("revisions {begins} to {} have {kept} B, and it counts {used}", kv::revision(&self.state));
        Err(Violation::new(COUNTS_BYTES, what, []))
    }
}

fn grows(action: &Action) -> bool {
    match action {
        Action::Txn(txn) => txn.success.iter().any(|op| matches!(op.request, Some(Request::Put(_)))),
        other => matches!(other, Action::Grant { .. }),
    }
}
