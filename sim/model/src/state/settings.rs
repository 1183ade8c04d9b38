//! The replicated settings, the bytes that count against the quota, and the requests that limits and alarms reject.

use super::{COMPLETE_HISTORY_VERSION, Context, HISTORY_VERSION, State};
use crate::api::cluster::AlarmKind;
use crate::api::kv::{Event, Get, KeyValue, KvRequest, List, Txn, TxnOp};
use crate::api::lease::LeaseRequest;
use crate::api::settings::{Limits, Retention, SettingsRequest, SettingsResponse};
use crate::api::{Rejection, Request};

/// The machine versions that added the limits, and the work budget.
const LIMITS_VERSION: u32 = 2;
pub(crate) const BUDGET_VERSION: u32 = 4;
/// The machine version from which batches do the background work that they cause, and compaction drops previous values.
pub(crate) const PACE_VERSION: u32 = 7;
/// The machine version from which a long transaction has a multiple of the budget.
const SCALED_BUDGET_VERSION: u32 = 7;

/// What a value counts in addition to its own length and its key's.
pub(crate) const OVERHEAD_BYTES: u64 = 64;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// `None` until they are first set.
    pub limits: Option<Limits>,
    /// As it was set; [`retention`](Self::retention) has the limits that apply.
    pub retention: Retention,
    /// Whether the size limit of the history was ever set.
    pub(crate) is_size_set: bool,
    /// Whether that limit stays below the quota.
    pub(crate) bounds_history: bool,
    /// The compacted values that the store has not removed yet. `None` while it does not know its size.
    pub(crate) backlog_bytes: Option<u64>,
    /// The revision of the oldest large delete whose keys the store has not all removed yet.
    pub(crate) unswept: Option<i64>,
}

impl Settings {
    /// The limits that are in effect.
    pub fn limits(&self) -> Limits {
        self.limits.unwrap_or_default()
    }

    /// The retention that is in effect: a quarter of the quota replaces a larger default, and a limit beyond the quota.
    pub fn retention(&self) -> Retention {
        let quota_bytes = self.limits().quota_bytes;
        let mut retention = self.retention;
        if self.bounds_history && quota_bytes > 0 && (!self.is_size_set || retention.keep_bytes >= quota_bytes) {
            retention.keep_bytes = retention.keep_bytes.min((quota_bytes / 4).max(1));
        }
        retention
    }

    /// The settings after a request.
    pub(crate) fn changed(mut self, request: &SettingsRequest) -> Self {
        let limits = self.limits();
        let retention = self.retention;
        match *request {
            SettingsRequest::GetLimits | SettingsRequest::GetHistory => {}
            SettingsRequest::SetLimits { quota_bytes, txn_ops_max, txn_rows_max, txn_bytes_max } => {
                self.backlog_bytes = if self.limits.is_none() { Some(0) } else { self.backlog_bytes };
                self.limits = Some(Limits {
                    quota_bytes: quota_bytes.unwrap_or(limits.quota_bytes),
                    txn_ops_max: txn_ops_max.unwrap_or(limits.txn_ops_max),
                    txn_rows_max: txn_rows_max.unwrap_or(limits.txn_rows_max),
                    txn_bytes_max: txn_bytes_max.unwrap_or(limits.txn_bytes_max),
                });
            }
            SettingsRequest::SetRetention { keep_seconds, keep_bytes } => {
                self.retention.keep_seconds = keep_seconds.unwrap_or(retention.keep_seconds);
                self.retention.keep_bytes = keep_bytes.unwrap_or(retention.keep_bytes);
                self.is_size_set |= keep_bytes.is_some();
            }
        }
        self
    }
}

impl State {
    /// What counts against the quota.
    pub fn used_bytes(&self) -> Option<u64> {
        Some(self.settings.backlog_bytes? + self.bytes_from(self.mvcc.compacted))
    }

    pub fn is_over_quota(&self) -> bool {
        let quota_bytes = self.settings.limits().quota_bytes;
        quota_bytes > 0 && self.used_bytes() >= Some(quota_bytes)
    }

    /// The events of the compacted revision whose previous values the store may have dropped.
    pub(crate) fn events_with_dropped_values(&self) -> impl Iterator<Item = &Event> {
        let compacted = self.mvcc.compacted;
        let revision = self.mvcc.revisions_from(compacted).take(1).filter(move |it| it.number == compacted);
        let mut kept_bytes = 0;
        revision.flat_map(|it| &it.events).filter(move |event| {
            let Some(previous) = &event.prev_kv else { return false };
            let is_dropped = kept_bytes >= self.thresholds.compaction_kept_bytes;
            kept_bytes += payload_bytes(previous) + OVERHEAD_BYTES;
            is_dropped
        })
    }

    /// Counts every value that exists at this revision or a later one.
    pub(crate) fn bytes_from(&self, revision: i64) -> u64 {
        let events = self.mvcc.revisions_from(revision + 1).flat_map(|revision| &revision.events);
        let values = events.filter_map(|event| event.prev_kv.as_ref()).chain(self.mvcc.keys().values());
        values.map(|kv| payload_bytes(kv) + OVERHEAD_BYTES).sum()
    }

    pub(super) fn execute_settings(
        &mut self,
        context: &Context,
        request: &SettingsRequest,
    ) -> Result<SettingsResponse, Rejection> {
        self.settings = self.settings.changed(request);
        if matches!(request, SettingsRequest::SetLimits { .. }) {
            self.settings.bounds_history = context.version >= COMPLETE_HISTORY_VERSION;
        }
        let limits @ Limits { txn_ops_max, txn_rows_max, txn_bytes_max, .. } = self.settings.limits();
        let default = Limits::default();
        if [txn_ops_max, txn_rows_max, txn_bytes_max].contains(&0) || txn_ops_max > u32::MAX.into() {
            return Err(Rejection::Malformed);
        }
        let has_default_budget = (txn_rows_max, txn_bytes_max) == (default.txn_rows_max, default.txn_bytes_max);
        let first_version = match request {
            SettingsRequest::GetLimits | SettingsRequest::GetHistory => 0,
            SettingsRequest::SetRetention { .. } => HISTORY_VERSION,
            SettingsRequest::SetLimits { .. } if has_default_budget => LIMITS_VERSION,
            SettingsRequest::SetLimits { .. } => BUDGET_VERSION,
        };
        match request {
            _ if context.version < first_version => Err(Rejection::UnsupportedVersion),
            SettingsRequest::GetLimits | SettingsRequest::SetLimits { .. } => {
                Ok(SettingsResponse::Limits { limits, used_bytes: self.used_bytes() })
            }
            SettingsRequest::GetHistory | SettingsRequest::SetRetention { .. } => Ok(SettingsResponse::History {
                retention: self.settings.retention(),
                revision: self.mvcc.revision,
                begins: self.mvcc.keeps_history().then_some(self.mvcc.compacted),
            }),
        }
    }

    /// Checks the alarms, the quota and the limits of a transaction.
    pub(crate) fn check_limits(&self, context: &Context, request: &Request) -> Result<(), Rejection> {
        match request {
            Request::Lease(_) if context.version < HISTORY_VERSION => Err(Rejection::UnsupportedVersion),
            Request::Lease(LeaseRequest::Grant { .. }) => self.check_alarms(true),
            Request::Lease(LeaseRequest::Revoke { .. }) => self.check_alarms(false),
            // No alarm stops REST's reads of the current keys.
            Request::Kv(KvRequest::Get(Get { revision: None, .. }) | KvRequest::List(List { revision: None, .. })) => {
                Ok(())
            }
            Request::Kv(request) => match request {
                KvRequest::Txn(txn) => self.check_txn(context, txn),
                _ => self.check_alarms(matches!(request, KvRequest::Put(_) | KvRequest::Set(_))),
            }
            // An invalid request does not get this far.
            .or_else(|error| request.validate().and(Err(error))),
            _ => Ok(()),
        }
    }

    /// A transaction grows the store if any of its branches has a put.
    fn check_txn(&self, context: &Context, txn: &Txn) -> Result<(), Rejection> {
        let limits = self.settings.limits();
        if ops_needed(txn) > limits.txn_ops_max {
            return Err(Rejection::TooManyOps);
        }
        self.check_alarms(txn.ops().flat_map(TxnOp::flattened).any(|op| matches!(op, TxnOp::Put(_))))?;
        let has_budget = context.version >= BUDGET_VERSION && !txn.only_reads();
        let limits = if context.version >= SCALED_BUDGET_VERSION { scaled_for(txn, limits) } else { limits };
        if has_budget && self.work(txn).least.exceeds(&limits) { Err(Rejection::TooMuchWork) } else { Ok(()) }
    }

    fn check_alarms(&self, grows: bool) -> Result<(), Rejection> {
        if self.cluster.has_alarm(AlarmKind::Corrupt) {
            return Err(Rejection::Corrupt);
        }
        let is_full = || self.cluster.has_alarm(AlarmKind::NoSpace) || self.is_over_quota();
        if grows && is_full() { Err(Rejection::NoSpace) } else { Ok(()) }
    }
}

/// A transaction has one work budget for each 128 operations that it needs.
fn scaled_for(txn: &Txn, limits: Limits) -> Limits {
    let budgets = ops_needed(txn).div_ceil(Limits::default().txn_ops_max).max(1);
    let [txn_rows_max, txn_bytes_max] =
        [limits.txn_rows_max, limits.txn_bytes_max].map(|it| it.saturating_mul(budgets));
    Limits { txn_rows_max, txn_bytes_max, ..limits }
}

/// How many levels of transactions a transaction may contain.
pub const NESTING_MAX: usize = 48;

/// The lowest `txn_ops_max` that allows a transaction. A nested one gets what its parent leaves. No limit allows one
/// that nests too deeply.
pub(crate) fn ops_needed(txn: &Txn) -> u64 {
    ops_needed_at(txn, 0)
}

fn ops_needed_at(txn: &Txn, level: usize) -> u64 {
    if level > NESTING_MAX {
        return u64::MAX;
    }
    let nested = txn.ops().map(|op| if let TxnOp::Txn(nested) = op { ops_needed_at(nested, level + 1) } else { 0 });
    let own = txn.compare.len().max(txn.success.len()).max(txn.failure.len()) as u64;
    own.saturating_add(nested.max().unwrap_or(0))
}

pub(crate) fn payload_bytes(kv: &KeyValue) -> u64 {
    (kv.key.len() + kv.value.len()) as u64
}
