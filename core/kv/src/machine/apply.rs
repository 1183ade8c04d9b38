//! Applies one decoded command. A command either fails before its first change or succeeds completely.

use bytes::Bytes;
use quorate_core::{Context, StateMut, probe};

use crate::api::check_key;
use crate::lease::expiry;
use crate::mvcc::removal_delay;
use crate::mvcc::state::{self, HistoryState, RetentionDue};
use crate::mvcc::write::{self, WriteTxn};
use crate::mvcc::{history, retention, sweep};
use crate::rows::RevisionCounter;
use crate::{
    Condition, KvCommand, KvError, KvOutcome, KvResult, MemberFlags, PutCommand, Retention, RetentionChange, Settings,
    V2_QUOTAS, V7_COMPACTION_PACE, V9_COMPLETE_HISTORY, cutover, stats, txn,
};

/// `current` and `history` are what the state contains.
pub(super) fn apply(
    context: &Context,
    command: KvCommand,
    mut current: RevisionCounter,
    mut history: Option<HistoryState>,
    state: &mut dyn StateMut,
) -> KvResult<KvOutcome> {
    if history.is_none() && command.starts_history() {
        history = Some(state::start_history(state));
        current = RevisionCounter::read(state).unwrap_or_default();
    }
    let has_history = history.is_some();
    let mut history = history.unwrap_or(HistoryState::at(current.revision));
    let quota = history.quota;
    let version = context.version;
    match command {
        KvCommand::Put(command) => {
            quota.check_write(current, true)?;
            return put(context, command, current, has_history, state);
        }
        KvCommand::Delete { key, condition } => {
            quota.check_write(current, false)?;
            check_key(&key)?;
            if let Some(failed) = failed(state, &key, condition) {
                return Ok(failed);
            }
            return Ok(KvOutcome::Delete { deleted: delete(version, &key, current, has_history, state) });
        }
        KvCommand::Txn(request) => return txn::apply(state, version, current, quota, &request),
        KvCommand::Compact { revision } => {
            quota.check_write(current, false)?;
            if version < V2_QUOTAS || !state::compact_early(state, revision) {
                history.compact(current.revision, revision)?;
                history.write(state);
                if version >= V7_COMPACTION_PACE && current.is_sweeping {
                    removal_delay::request(state, history.compacted);
                }
            }
        }
        KvCommand::LeaseGrant { id, ttl_s } => {
            quota.check_write(current, true)?;
            return Ok(KvOutcome::Ttls(vec![expiry::grant(state, context, id, ttl_s)?]));
        }
        KvCommand::LeaseRenew { ids } => {
            let ttls = ids.into_iter().map(|id| expiry::renew(state, context.time, id).unwrap_or(0));
            return Ok(KvOutcome::Ttls(ttls.collect()));
        }
        KvCommand::LeaseRevoke { id } => {
            quota.check_write(current, false)?;
            expiry::revoke(state, id, sweep::step_size(version, quota))?;
        }
        KvCommand::Init { cluster } => history.claim(state, version, cluster, context.restores),
        KvCommand::SetRetention(retention) => {
            retention.write(state);
            HistoryState { due: RetentionDue::NOW, ..history }.write(state);
        }
        KvCommand::SetLimits(settings) => set_limits(settings, version, history, state),
        KvCommand::ChangeRetention(change) => {
            if change.is_initial && (quota.settings.is_some() || !Retention::is_default(state)) {
                return Err(KvError::Outdated);
            }
            change.merged(state).write(state);
            HistoryState { due: RetentionDue::NOW, ..history }.write(state);
        }
        KvCommand::ChangeLimits(change) => {
            if change.is_initial && quota.settings.is_some() {
                probe!("settings: a node's initial limits arrive after other limits");
                return Err(KvError::Outdated);
            }
            set_limits(change.result(state), version, history, state);
        }
        KvCommand::RecordFlags(flags) => record_flags(flags, version, history, state),
        KvCommand::SetMembers(registry) => {
            registry.write(state, &mut history.quota)?;
            history.write(state);
        }
        KvCommand::RecordBackup(backup) => backup.write(state),
        KvCommand::AddUsage { bytes } => stats::add_uncounted(state, current, history, bytes),
        KvCommand::SetVolumeSize { bytes } => retention::set_volume_size(state, version, current, history, bytes),
        KvCommand::CompleteCutover => cutover::complete(state),
    }
    Ok(KvOutcome::Empty)
}

fn put(
    context: &Context,
    command: PutCommand,
    current: RevisionCounter,
    has_history: bool,
    state: &mut dyn StateMut,
) -> KvResult<KvOutcome> {
    // Earlier encodings could mark only these values as JSON, and the rows must not depend on the encoding.
    let is_json = command.is_plain_document();
    let PutCommand { request, condition, ttl_s, with_version, .. } = command;
    request.check()?;
    if let Some(failed) = failed(state, &request.key, condition) {
        return Ok(failed);
    }
    txn::check_put(state, &request, ttl_s != 0)?;
    if ttl_s != 0 {
        expiry::grant(state, context, request.lease, ttl_s)?;
    }
    let (record, previous) = if has_history {
        WriteTxn::new(state, current).put(&request, is_json)
    } else if context.version >= V9_COMPLETE_HISTORY {
        state::start_history_with_change(state, current);
        WriteTxn::new(state, current).put(&request, is_json)
    } else {
        (write::put_without_history(state, current, &request), None)
    };
    let (create_revision, version) = if with_version { (record.create_revision, record.version) } else { (0, 0) };
    let prev_kv = previous.filter(|_| request.prev_kv).map(|previous| previous.into_kv(request.key));
    Ok(KvOutcome::Put { create_revision, version, prev_kv })
}

/// Returns whether the key existed.
fn delete(version: u32, key: &Bytes, current: RevisionCounter, has_history: bool, state: &mut dyn StateMut) -> bool {
    if !has_history {
        if version < V9_COMPLETE_HISTORY {
            return write::delete_without_history(state, current, key);
        }
        if history::current(state, key).is_none() {
            return false;
        }
        state::start_history_with_change(state, current);
    }
    WriteTxn::new(state, current).delete(key).is_some()
}

fn set_limits(settings: Settings, version: u32, mut history: HistoryState, state: &mut dyn StateMut) {
    if retention::follows_quota(state, version) {
        history.due = RetentionDue::NOW;
    }
    stats::set_limits(state, version, history, settings);
}

fn record_flags(flags: MemberFlags, version: u32, mut history: HistoryState, state: &mut dyn StateMut) {
    let before = (history.quota.settings.unwrap_or_default(), Retention::read(state));
    let (settings, retention) = flags.record(state, before.0, before.1);
    if retention != before.1 {
        // No flag sets the size limit.
        let bytes = (version < V9_COMPLETE_HISTORY).then_some(retention.bytes);
        RetentionChange { seconds: Some(retention.seconds), bytes, is_initial: false }.merged(state).write(state);
    }
    if (settings, retention) != before {
        history.due = RetentionDue::NOW;
        stats::set_limits(state, version, history, settings);
    }
}

/// The outcome of a write whose precondition fails.
fn failed(state: &dyn StateMut, key: &Bytes, condition: Option<Condition>) -> Option<KvOutcome> {
    let condition = condition?;
    let mod_revision = history::current(state, key).map(|record| record.at.main);
    (!condition.holds(mod_revision)).then_some(KvOutcome::ConditionFailed { mod_revision })
}
