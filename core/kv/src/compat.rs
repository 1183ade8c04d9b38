//! The API of earlier releases, for programs that were written against one. Nothing in the project uses it.
//!
//! Exhaustive types are frozen here and converted. An enum is aliased with `pub use`, because a type alias would break
//! `use Enum::Variant`.
//!
//! An alias names its successor. These replace the frozen items:
//!
//! | released | current |
//! |---|---|
//! | `Command`, `Action` | `KvCommand`; propose `encode_for(node.machine_version())` |
//! | `Response`, `Answer` | `KvResponse`; read it with `decode_for` |
//! | `Put` | `PutCommand` |
//! | `Outcome`, `Done` | `KvOutcome` |
//! | `KeyValue`, `get` | `StoredValue`, `stored` |
//! | `Scan`, `Page`, `list` | `Listing`, `ListPage`, `Listing::page` |

#![deprecated(note = "renamed or replaced: see the upgrade page of the manual")]
#![allow(deprecated, missing_docs)]

use bytes::Bytes;
use quorate_core::StateRef;

use crate::api::{self, PutRequest, TxnRequest, TxnResponse};
use crate::command::legacy;
use crate::{
    Condition, Document, KvCommand, KvOutcome, KvResponse, LastBackup, Listing, Malformed, PutCommand, Retention,
    Settings, V4_WORK_BUDGET,
};
pub use crate::{IdempotentResponse as Reply, KeyRange as Span, KvError as Refusal, prefix_usage as shares};

pub const BOUNDED: u32 = V4_WORK_BUDGET;
pub const UNIFIED: u32 = crate::V5_ONE_PUT_ENCODING;
pub const MIGRATION: u32 = crate::V6_ETCD_MIGRATION;

pub type Kept = crate::CachedResponse;
pub type Listed = crate::ListPage;
pub type Once = crate::IdempotentCommand;
pub type Roll = crate::MemberRegistry;
pub type Seat = crate::MemberSlot;
pub type Share = crate::PrefixUsage;
pub type Shares = crate::UsageByPrefix;
pub type Stored = crate::StoredValue;

pub mod access {
    pub use crate::auth::{AuthAdminError as Rejection, AuthCommand as Edit, PermissionError as Barred, *};

    pub type Edited = AuthResponse;
    pub type Login = AuthStatus;
    pub type Pair = UserRole;
    pub type Rights = Permissions;
}

macro_rules! span {
    ($($type:ty),*) => {$(
        #[doc(hidden)]
        impl $type {
            pub fn span(&self) -> Span {
                self.key_range()
            }
        }
    )*};
}
span!(api::RangeRequest, api::DeleteRangeRequest, access::Permission);

#[doc(hidden)]
impl access::Rights {
    pub fn is_asked(&self) -> bool {
        self.is_auth_enabled()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    Put { key: Bytes, document: Document, condition: Option<Condition> },
    Delete { key: Bytes, condition: Option<Condition> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub revision: u64,
    pub outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Put { create_revision: u64, version: u64 },
    Delete { deleted: bool },
    Missed { mod_revision: Option<u64> },
    Invalid { reason: String },
}

impl Command {
    pub fn key(&self) -> &Bytes {
        let (Self::Put { key, .. } | Self::Delete { key, .. }) = self;
        key
    }

    pub fn condition(&self) -> Option<&Condition> {
        let (Self::Put { condition, .. } | Self::Delete { condition, .. }) = self;
        condition.as_ref()
    }

    pub fn encode(&self) -> Bytes {
        let command = match self.clone() {
            Self::Put { key, document, condition } => KvCommand::Put(PutCommand::document(key, document, condition)),
            Self::Delete { key, condition } => KvCommand::Delete { key, condition },
        };
        command.encode_for(0)
    }

    pub fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        match legacy::decode_v0(bytes)? {
            KvCommand::Put(PutCommand { request, condition, .. }) => {
                Ok(Self::Put { key: request.key, document: Document::trusted(request.value), condition })
            }
            KvCommand::Delete { key, condition } => Ok(Self::Delete { key, condition }),
            _ => Err(UNKNOWN),
        }
    }
}

impl Response {
    pub fn encode(&self) -> Bytes {
        let outcome = match self.outcome {
            Outcome::Put { create_revision, version } => KvOutcome::Put { create_revision, version, prev_kv: None },
            Outcome::Delete { deleted } => KvOutcome::Delete { deleted },
            Outcome::Missed { mod_revision } => KvOutcome::ConditionFailed { mod_revision },
            Outcome::Invalid { ref reason } => return legacy::invalid(self.revision, reason),
        };
        legacy::encode_response(KvResponse { revision: self.revision, outcome: Ok(outcome) })
    }

    pub fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        let (revision, outcome) = legacy::decode_response_v0(bytes)?;
        let outcome = match outcome {
            Ok(KvOutcome::Put { create_revision, version, .. }) => Outcome::Put { create_revision, version },
            Ok(KvOutcome::ConditionFailed { mod_revision }) => Outcome::Missed { mod_revision },
            Ok(other) => Outcome::Delete { deleted: other == KvOutcome::Delete { deleted: true } },
            Err(reason) => Outcome::Invalid { reason },
        };
        Ok(Self { revision, outcome })
    }
}

const UNKNOWN: Malformed = Malformed("not a message of this deprecated type; use KvCommand and KvResponse");

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Action {
    Begin { cluster: u64 },
    Txn(TxnRequest),
    Compact { revision: i64 },
    Retain(Retention),
    Grant { id: i64, ttl_s: i64 },
    Renew { ids: Vec<i64> },
    Revoke { id: i64 },
    Configure(Settings),
    Enrol(Roll),
    Put(Put),
    NoteBackup(LastBackup),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Put {
    pub key: Bytes,
    pub value: Bytes,
    pub condition: Option<Condition>,
    pub lease: i64,
    pub ttl_s: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub revision: u64,
    pub outcome: Result<Done, Refusal>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Done {
    Done,
    Txn(TxnResponse),
    Unanswered { succeeded: bool },
    Ttls(Vec<i64>),
    Put { create_revision: u64, version: u64 },
    Missed { mod_revision: Option<u64> },
}

impl Action {
    pub fn version(&self) -> u32 {
        self.command().version()
    }

    pub fn encode(&self) -> Bytes {
        self.command().encode_for(V4_WORK_BUDGET)
    }

    pub fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        Ok(match KvCommand::decode_in(V4_WORK_BUDGET, bytes)? {
            KvCommand::Init { cluster } => Self::Begin { cluster },
            KvCommand::Txn(txn) => Self::Txn(txn),
            KvCommand::Compact { revision } => Self::Compact { revision },
            KvCommand::SetRetention(retention) => Self::Retain(retention),
            KvCommand::LeaseGrant { id, ttl_s } => Self::Grant { id, ttl_s },
            KvCommand::LeaseRenew { ids } => Self::Renew { ids },
            KvCommand::LeaseRevoke { id } => Self::Revoke { id },
            KvCommand::SetLimits(settings) => Self::Configure(settings),
            KvCommand::SetMembers(registry) => Self::Enrol(registry),
            KvCommand::RecordBackup(backup) => Self::NoteBackup(backup),
            KvCommand::Put(PutCommand { request, condition, ttl_s, is_document: false, .. }) => {
                Self::Put(Put { key: request.key, value: request.value, condition, lease: request.lease, ttl_s })
            }
            _ => return Err(UNKNOWN),
        })
    }

    fn command(&self) -> KvCommand {
        match self.clone() {
            Self::Begin { cluster } => KvCommand::Init { cluster },
            Self::Txn(txn) => KvCommand::Txn(txn),
            Self::Compact { revision } => KvCommand::Compact { revision },
            Self::Retain(retention) => KvCommand::SetRetention(retention),
            Self::Grant { id, ttl_s } => KvCommand::LeaseGrant { id, ttl_s },
            Self::Renew { ids } => KvCommand::LeaseRenew { ids },
            Self::Revoke { id } => KvCommand::LeaseRevoke { id },
            Self::Configure(settings) => KvCommand::SetLimits(settings),
            Self::Enrol(registry) => KvCommand::SetMembers(registry),
            Self::NoteBackup(backup) => KvCommand::RecordBackup(backup),
            Self::Put(Put { key, value, condition, lease, ttl_s }) => {
                let request = PutRequest { key, value, lease, ..PutRequest::default() };
                KvCommand::Put(PutCommand { request, condition, ttl_s, is_document: false, with_version: true })
            }
        }
    }
}

impl Answer {
    pub fn encode(&self) -> Bytes {
        let outcome = self.outcome.clone().map(|done| match done {
            Done::Done => KvOutcome::Empty,
            Done::Txn(txn) => KvOutcome::Txn(txn),
            Done::Unanswered { succeeded } => KvOutcome::ResponseTooLarge { succeeded },
            Done::Ttls(ttls) => KvOutcome::Ttls(ttls),
            Done::Put { create_revision, version } => KvOutcome::Put { create_revision, version, prev_kv: None },
            Done::Missed { mod_revision } => KvOutcome::ConditionFailed { mod_revision },
        });
        KvResponse { revision: self.revision, outcome }.encode()
    }

    pub fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        let KvResponse { revision, outcome } = KvResponse::decode(bytes)?;
        let outcome = match outcome {
            _ if Response::decode(bytes).is_ok() => return Err(UNKNOWN),
            Ok(KvOutcome::Empty) => Ok(Done::Done),
            Ok(KvOutcome::Txn(txn)) => Ok(Done::Txn(txn)),
            Ok(KvOutcome::ResponseTooLarge { succeeded }) => Ok(Done::Unanswered { succeeded }),
            Ok(KvOutcome::Ttls(ttls)) => Ok(Done::Ttls(ttls)),
            Ok(KvOutcome::Put { create_revision, version, .. }) => Ok(Done::Put { create_revision, version }),
            Ok(KvOutcome::ConditionFailed { mod_revision }) => Ok(Done::Missed { mod_revision }),
            Ok(KvOutcome::Delete { .. }) => return Err(UNKNOWN),
            Err(error) => Err(error),
        };
        Ok(Self { revision, outcome })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    pub key: Bytes,
    pub value: Bytes,
    pub create_revision: u64,
    pub mod_revision: u64,
    pub version: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct Scan<'a> {
    pub prefix: &'a [u8],
    pub after: Option<&'a [u8]>,
    pub items_max: usize,
    pub bytes_max: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    pub items: Vec<KeyValue>,
    pub more: bool,
}

pub fn get(state: &(impl StateRef + ?Sized), key: &[u8]) -> Option<KeyValue> {
    crate::stored(state, &Bytes::copy_from_slice(key), None).ok()?.map(item)
}

pub fn list(state: &(impl StateRef + ?Sized), Scan { prefix, after, items_max, bytes_max }: Scan<'_>) -> Page {
    let prefix = Bytes::copy_from_slice(prefix);
    let after = after.map(Bytes::copy_from_slice);
    let listing = Listing { prefix, after, items_max: items_max.max(1), bytes_max, ..Listing::default() };
    let Listed { kvs, next, .. } = listing.page(state).unwrap_or_default();
    let more = next.is_some() || kvs.len() > items_max;
    Page { items: kvs.into_iter().take(items_max).map(|kv| item(Stored { kv, is_document: false })).collect(), more }
}

fn item(stored: Stored) -> KeyValue {
    let kv = &stored.kv;
    let [create_revision, mod_revision, version] =
        [kv.create_revision, kv.mod_revision, kv.version].map(i64::unsigned_abs);
    KeyValue { key: kv.key.clone(), value: stored.into_json(), create_revision, mod_revision, version }
}
