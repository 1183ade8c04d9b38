//! Decodes a command of the log.

use bytes::Bytes;
use model::api::kv::KvRequest;
use model::api::lease::LeaseRequest;
use model::api::{Rejection, Request, settings};
use model::log::ModelCommand;
use quorate::Work;
use quorate_kv::{KvCommand, KvError, KvResponse, LimitsChange, Retention, RetentionChange, Settings};

use super::{cluster, kv};

/// `None` if no client sends such a command.
pub(super) fn decode(command: &Bytes, response: &Bytes) -> Option<Vec<ModelCommand>> {
    let command = KvCommand::decode(command).ok()?;
    let rejection = match KvResponse::decode_for(&command, response).ok()?.outcome {
        Ok(_) => None,
        // The node reads the member registry again, and retries; or it drops its initial settings.
        Err(KvError::Outdated) => return Some(vec![ModelCommand::Nothing]),
        Err(error) => Some(rejection_of(error)?),
    };
    let requested = |request: Request| vec![ModelCommand::Request(request, rejection)];
    Some(match command {
        KvCommand::Init { cluster } => vec![ModelCommand::Init { cluster }],
        // Keys and transactions.
        KvCommand::Put(put) => requested(kv::put(put).into()),
        KvCommand::Delete { key, condition } => {
            requested(KvRequest::Remove { key: (&key).into(), condition: condition.map(kv::condition) }.into())
        }
        KvCommand::Txn(txn) => requested(KvRequest::Txn(kv::txn(txn)?).into()),
        KvCommand::Compact { revision } => requested(KvRequest::Compact { revision, physical: false }.into()),

        // Leases.
        KvCommand::LeaseGrant { id, ttl_s } => requested(Request::Lease(LeaseRequest::Grant { id, ttl_s })),
        KvCommand::LeaseRevoke { id } => requested(Request::Lease(LeaseRequest::Revoke { id })),
        // It records the idempotency key of a request for a lock.
        KvCommand::LeaseRenew { ids } if ids.is_empty() => vec![ModelCommand::Nothing],
        KvCommand::LeaseRenew { ids } => {
            ids.into_iter().flat_map(|id| requested(Request::Lease(LeaseRequest::Renew { id }))).collect()
        }

        // Settings and members.
        KvCommand::SetLimits(settings) => requested(Request::Settings(limits(settings).into())),
        KvCommand::SetRetention(kept) => requested(Request::Settings(retention(kept).into())),
        KvCommand::ChangeLimits(change) => requested(Request::Settings(limits_change(change))),
        KvCommand::ChangeRetention(change) => requested(Request::Settings(retention_change(change))),
        // All nodes of a run have the same flags, so the model's limits must stay as they are.
        KvCommand::RecordFlags(_) => vec![ModelCommand::Nothing],
        KvCommand::SetMembers(registry) => vec![ModelCommand::SetMembers(cluster::registry(registry)?)],
        KvCommand::RecordBackup(_) | KvCommand::AddUsage { .. } => vec![ModelCommand::Nothing],
        // The rules of a migration check what precedes it.
        KvCommand::CompleteCutover => vec![ModelCommand::Nothing],
        _ => return None,
    })
}

pub(super) fn limits(settings: Settings) -> settings::Limits {
    let Settings { quota_bytes, txn_ops_max, work_max: Work { rows, bytes }, .. } = settings;
    settings::Limits { quota_bytes, txn_ops_max: txn_ops_max.into(), txn_rows_max: rows, txn_bytes_max: bytes }
}

pub(super) fn retention(Retention { seconds, bytes }: Retention) -> settings::Retention {
    settings::Retention { keep_seconds: seconds, keep_bytes: bytes }
}

pub(super) fn limits_change(change: LimitsChange) -> settings::SettingsRequest {
    let LimitsChange { quota_bytes, txn_ops_max, txn_rows_max, txn_bytes_max, is_initial: _ } = change;
    let txn_ops_max = txn_ops_max.map(u64::from);
    settings::SettingsRequest::SetLimits { quota_bytes, txn_ops_max, txn_rows_max, txn_bytes_max }
}

pub(super) fn retention_change(change: RetentionChange) -> settings::SettingsRequest {
    let RetentionChange { seconds, bytes, is_initial: _ } = change;
    settings::SettingsRequest::SetRetention { keep_seconds: seconds, keep_bytes: bytes }
}

/// `None` if no command of a client gets this error.
fn rejection_of(error: KvError) -> Option<Rejection> {
    Some(match error {
        KvError::EmptyKey => Rejection::EmptyKey,
        KvError::KeyNotFound => Rejection::KeyNotFound,
        KvError::KeyTooLong => Rejection::KeyTooLong,
        KvError::ValueProvided => Rejection::ValueProvided,
        KvError::LeaseProvided => Rejection::LeaseProvided,
        KvError::DuplicateKey => Rejection::DuplicateKey,
        KvError::Compacted => Rejection::Compacted,
        KvError::FutureRevision => Rejection::FutureRevision,
        KvError::LeaseNotFound => Rejection::LeaseNotFound,
        KvError::LeaseExists => Rejection::LeaseExists,
        KvError::TtlTooLarge => Rejection::TtlTooLarge,
        KvError::TooManyOps => Rejection::TooManyOps,
        KvError::TooLarge => Rejection::TooLarge,
        KvError::TooMuchWork => Rejection::TooMuchWork,
        KvError::NoSpace => Rejection::NoSpace,
        KvError::Corrupt => Rejection::Corrupt,
        _ => return None,
    })
}
