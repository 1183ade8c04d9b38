//! The write path's two types: every API proposes a [`KvCommand`] and receives a [`KvResponse`].
//!
//! [`machine`](crate::machine) applies commands. [`codec`] is their encoding in the Raft log. [`legacy`] has the
//! encodings of machine versions before [`V5_ONE_PUT_ENCODING`](crate::V5_ONE_PUT_ENCODING), for old logs and for
//! clusters in mid-upgrade.

mod codec;
mod condition;
pub(crate) mod legacy;
mod proto;
mod settings;

use bytes::Bytes;

pub use self::condition::Condition;
pub use self::settings::{LimitsChange, RetentionChange};
use crate::api::{KeyValue, PutRequest, TxnRequest, TxnResponse};
use crate::{
    Document, KvError, LastBackup, MemberRegistry, Retention, Settings, V0_DOCUMENTS, V1_HISTORY, V2_QUOTAS,
    V4_WORK_BUDGET, V6_ETCD_MIGRATION, V9_COMPLETE_HISTORY,
};

/// A write to the store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KvCommand {
    /// Sets one key.
    Put(PutCommand),
    /// Deletes one key. To delete a range, use a transaction.
    Delete {
        /// 1 to [`KEY_BYTES_MAX`](crate::KEY_BYTES_MAX) bytes.
        key: Bytes,
        /// The precondition, if any.
        condition: Option<Condition>,
    },
    /// Applies several operations in one revision.
    Txn(TxnRequest),
    /// Compacts the history.
    Compact {
        /// The oldest revision that stays readable.
        revision: i64,
    },
    /// Creates a lease.
    LeaseGrant {
        /// The lease id: not 0, and not in use.
        id: i64,
        /// The TTL in seconds; raised to [`TTL_S_MIN`](crate::TTL_S_MIN).
        ttl_s: i64,
    },
    /// Renews leases.
    LeaseRenew {
        /// The lease ids.
        ids: Vec<i64>,
    },
    /// Revokes a lease and deletes its keys.
    LeaseRevoke {
        /// The lease id.
        id: i64,
    },
    /// Binds the store to a cluster. If it belonged to another cluster, the revision
    /// [jumps ahead](crate::SKIPPED_BY_NEW_CLUSTER): after a restore, clients may remember later revisions than it has.
    Init {
        /// The cluster id.
        cluster: u64,
    },
    /// Sets the limits of automatic compaction.
    SetRetention(Retention),
    /// Sets the quota and the transaction limits.
    SetLimits(Settings),
    /// Changes some limits of automatic compaction.
    ChangeRetention(RetentionChange),
    /// Changes some of the quota and the transaction limits.
    ChangeLimits(LimitsChange),
    /// Records the flags with which a member has started. Those that have changed since its last start change the
    /// limits. No alarm rejects it.
    RecordFlags(crate::MemberFlags),
    /// Replaces the member registry with its next edition.
    SetMembers(MemberRegistry),
    /// Records a completed backup. No alarm rejects it.
    RecordBackup(LastBackup),
    /// Adds the size that a large store had before it first got limits.
    AddUsage {
        /// The result of [`uncounted_bytes`](crate::uncounted_bytes).
        bytes: u64,
    },
    /// Sizes the default retention of a new history, which is empty or not yet [bound](Self::Init) to a cluster: an
    /// eighth of the volume, and at most a quarter of the quota.
    SetVolumeSize {
        /// The size of the volume.
        bytes: u64,
    },
    /// Completes a pending [`Cutover`](crate::Cutover).
    CompleteCutover,
}

/// A put: etcd's request, and the options that the REST API adds to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PutCommand {
    /// The key, the value and the lease.
    pub request: PutRequest,
    /// The precondition, if any.
    pub condition: Option<Condition>,
    /// If not 0, the request's lease is granted with this TTL in seconds, unless the precondition fails.
    pub ttl_s: i64,
    /// Whether the proposer has verified that the value is a JSON [`Document`]. Replicas do not parse it again: the
    /// result could differ between versions of the parser.
    pub is_document: bool,
    /// Whether to return the key's `create_revision` and `version`.
    pub with_version: bool,
}

/// The result of a [`KvCommand`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KvResponse {
    /// The store's revision after the command.
    pub revision: u64,
    /// What the command did. After an error, nothing has changed.
    pub outcome: Result<KvOutcome, KvError>,
}

/// What a [`KvCommand`] did.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KvOutcome {
    /// The command succeeded and returns no data.
    Empty,
    /// The key has its new value.
    Put {
        /// The revision that created the key; 0 without [`with_version`](PutCommand::with_version).
        create_revision: u64,
        /// The number of puts since then, this one included; 0 without `with_version`.
        version: u64,
        /// The previous value, if it exists and the request asks for it.
        prev_kv: Option<KeyValue>,
    },
    /// The key does not exist now.
    Delete {
        /// Whether the key existed before.
        deleted: bool,
    },
    /// The precondition of a put or a delete failed, and nothing has changed.
    ConditionFailed {
        /// The key's `mod_revision`; `None` if it does not exist.
        mod_revision: Option<u64>,
    },
    /// The response of a transaction.
    Txn(TxnResponse),
    /// A transaction was applied, but its response would have taken too much memory.
    ResponseTooLarge {
        /// Whether the comparisons held.
        succeeded: bool,
    },
    /// The TTL in seconds of each lease that was granted or renewed; 0 for a lease that does not exist.
    Ttls(Vec<i64>),
}

/// The bytes are not a command, or not a response, that this version knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(pub(crate) &'static str);

impl KvCommand {
    /// The first machine version that can apply the command.
    pub fn version(&self) -> u32 {
        match self {
            Self::Put(put) => legacy::put_version(put),
            Self::Delete { .. } => V0_DOCUMENTS,
            Self::ChangeRetention(_) | Self::ChangeLimits(_) => V9_COMPLETE_HISTORY,
            Self::RecordFlags(_) => V6_ETCD_MIGRATION,
            Self::SetLimits(settings) if settings.work_max != Settings::WORK_MAX => V4_WORK_BUDGET,
            Self::AddUsage { .. } | Self::SetVolumeSize { .. } => V4_WORK_BUDGET,
            Self::CompleteCutover => V6_ETCD_MIGRATION,
            Self::SetLimits(_) | Self::SetMembers(_) | Self::RecordBackup(_) => V2_QUOTAS,
            _ => V1_HISTORY,
        }
    }

    /// Whether the command starts the history before it is applied, which takes an empty store to revision 1. The put
    /// of a JSON document without a lease and the delete of a single key do not: from
    /// [version 9](V9_COMPLETE_HISTORY) on they start it if they change a key, and in earlier versions never.
    pub fn starts_history(&self) -> bool {
        match self {
            Self::Put(put) => !put.is_plain_document(),
            Self::Delete { .. } | Self::RecordBackup(_) => false,
            _ => true,
        }
    }
}

impl PutCommand {
    /// Puts a JSON document, and returns the key's version.
    pub fn document(key: Bytes, document: Document, condition: Option<Condition>) -> Self {
        let request = PutRequest { key, value: document.into_bytes(), ..PutRequest::default() };
        Self { request, condition, ttl_s: 0, is_document: true, with_version: true }
    }

    pub(crate) fn is_plain_document(&self) -> bool {
        self.is_document && self.with_version && self.request.lease == 0 && self.ttl_s == 0 && !self.uses_previous()
    }

    /// Whether the put returns or keeps a part of the previous record.
    fn uses_previous(&self) -> bool {
        self.request.prev_kv || self.request.ignore_value || self.request.ignore_lease
    }
}

impl From<PutRequest> for PutCommand {
    fn from(request: PutRequest) -> Self {
        Self { request, ..Self::default() }
    }
}
