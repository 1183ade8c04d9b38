//! The keys at every revision, and the quota rules. The keys come from a replay of the log on the production state
//! machine: [`crate::etcd`] checks the machine, and this workload checks the services above it.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_check::history::Violation;
use quorate_check::log_order::FOLLOWS;
use quorate_core::{Context, StateMachine};
use quorate_kv::api::{KeyValue, RangeRequest, Request};
use quorate_kv::{self as kv, Kv, KvCommand, KvError, KvResponse, MemberRegistry};
use quorate_sim::subject::{Applied, Committed, VersionsByIndex};

use crate::entries::entries;

const COUNTS_BYTES: &str = "a store counts the bytes that it keeps";
const ENFORCES_QUOTA: &str = "a store refuses to grow exactly at its quota or under an alarm";

/// The first machine version that has a member registry.
pub(super) const VERSION: u32 = 2;
/// The bytes that a value counts in addition to its own and its key's.
const OVERHEAD_BYTES: usize = 64;

#[derive(Default)]
pub(super) struct RevisionHistory {
    pub(super) revisions: BTreeMap<u64, RevisionKeys>,
    state: BTreeMap<Bytes, Bytes>,
}

pub(super) struct RevisionKeys {
    keys: Vec<KeyValue>,
    /// The command that created the revision; `None` if a lease expired.
    pub(super) cause: Option<KvCommand>,
    /// The compaction revision just before the next revision.
    pub(super) compacted: u64,
}

impl RevisionKeys {
    /// The oldest key of a queue.
    pub(super) fn first(&self, name: &str) -> Option<&KeyValue> {
        self.keys.iter().filter(|kv| kv.key.starts_with(name.as_bytes())).min_by_key(|kv| kv.create_revision)
    }
}

impl RevisionHistory {
    pub(super) fn of(log: &Applied, versions: &VersionsByIndex) -> Result<Self, Violation> {
        let mut mvcc = Self::default();
        for (context, command) in entries(log, versions) {
            match command {
                Some(command) => mvcc.apply(&context, command)?,
                None => Kv.on_deadline(&context, &mut mvcc.state),
            }
            mvcc.record(command.and_then(|command| KvCommand::decode(&command.command).ok()));
            mvcc.check_count()?;
        }
        Ok(mvcc)
    }

    fn apply(&mut self, context: &Context, command: &Committed) -> Result<(), Violation> {
        let (usage, alarms) = (kv::usage(&self.state), MemberRegistry::read(&self.state).alarms);
        let (decoded, response) = (KvCommand::decode(&command.command), KvResponse::decode(&command.response));
        let what =
            || format!("{decoded:?} at {} returned {response:?}, with {usage:?} and {alarms:?}", command.at.index);
        if Kv.apply(context, &command.command, &mut self.state) != command.response {
            return Err(Violation::new(FOLLOWS, what(), []));
        }
        let quota = usage.settings.unwrap_or_default().quota_bytes;
        let is_full = !alarms.is_empty() || (quota > 0 && usage.used_bytes >= Some(quota));
        let is_rejected = response.as_ref().is_ok_and(|response| response.outcome == Err(KvError::NoSpace));
        // During a compaction, each command frees some space first.
        if !usage.is_compacting && is_rejected != (is_full && decoded.as_ref().is_ok_and(grows)) {
            return Err(Violation::new(ENFORCES_QUOTA, what(), []));
        }
        Ok(())
    }

    fn record(&mut self, cause: Option<KvCommand>) {
        let (now, compacted) = (kv::revision(&self.state), kv::compacted(&self.state));
        let next = self.revisions.last_key_value().map_or(1, |(last, _)| last + 1);
        for revision in next.max(compacted)..=now {
            let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
            let found = kv::range(&self.state, &RangeRequest { revision: revision.cast_signed(), ..all });
            let keys = found.expect("it is not compacted").kvs;
            self.revisions.insert(revision, RevisionKeys { keys, cause: cause.clone(), compacted });
        }
        self.revisions.entry(now).and_modify(|newest| newest.compacted = compacted);
    }

    /// Every value that can still be read counts once.
    fn check_count(&self) -> Result<(), Violation> {
        let (usage, oldest) = (kv::usage(&self.state), kv::compacted(&self.state));
        let Some(used) = usage.used_bytes.filter(|_| !usage.is_compacting) else { return Ok(()) };
        let values = self.revisions.range(oldest..).flat_map(|(at, revision)| {
            revision.keys.iter().filter(move |kv| *at == oldest || *at == kv.mod_revision.unsigned_abs())
        });
        let stored: usize = values.map(|kv| kv.key.len() + kv.value.len() + OVERHEAD_BYTES).sum();
        if used == stored as u64 {
            return Ok(());
        }
        let what = format!("revisions {oldest} to {} have {stored} B, and it counts {used}", kv::revision(&self.state));
        Err(Violation::new(COUNTS_BYTES, what, []))
    }
}

fn grows(decoded: &KvCommand) -> bool {
    match decoded {
        KvCommand::Txn(txn) => txn.success.iter().any(|op| matches!(op.request, Some(Request::Put(_)))),
        other => matches!(other, KvCommand::Put(_) | KvCommand::LeaseGrant { .. }),
    }
}
