//! The key-value state machine: etcd's data model (MVCC, transactions, leases, authentication) on an ordered map.
//!
//! One revision counts the successful writes of the whole store. An empty store is at revision 0 until it keeps a
//! history; then it is at least at 1, as in etcd. Every key has the revision that created it, the revision that last
//! modified it, and a version that counts its puts since it was created. A write that changes nothing, such as the
//! delete of a missing key, does not advance the revision.
//!
//! A write is a [`KvCommand`], which [`Kv`] applies. A read is a function of a state: [`range()`], [`stored`],
//! [`Listing`], [`events()`]. Values are stored byte for byte.
//!
//! ```
//! use std::collections::BTreeMap;
//!
//! use quorate_core::{Context, LogId, StateMachine};
//! use quorate_kv::api::PutRequest;
//! use quorate_kv::{Kv, KvCommand, KvResponse};
//!
//! let put = KvCommand::Put(PutRequest { key: "a".into(), value: "1".into(), ..PutRequest::default() }.into());
//!
//! let mut state = BTreeMap::new();
//! let context = Context::new(LogId::new(1, 0)).as_version(Kv.version());
//! let response = Kv.apply(&context, &put.encode(), &mut state);
//!
//! assert_eq!(KvResponse::decode_for(&put, &response)?.revision, 2);
//! assert_eq!(quorate_kv::stored(&state, &"a".into(), None)?.expect("it was put").kv.value, "1");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Modules
//!
//! | module | contents |
//! |---|---|
//! | `command` | commands, responses and their encodings |
//! | `machine` | applying a command |
//! | `version` | the machine versions |
//! | `mvcc` | records, the history, ranges, events, compaction |
//! | `txn` | transactions and their work budget |
//! | `lease` | leases and their expiry |
//! | `quota` | the space quota and alarms |
//! | `flags` | how the members' flags change the limits |
//! | [`auth`] | users, roles and permissions |
//! | `idempotency` | cached responses for [retried requests](IdempotentCommand) |
//! | `etcd`, `cutover` | etcd's snapshots and data directories; the end of a migration from them |
//! | `salvage` | a consistent store from a state that has lost rows or values |
//!
//! # Rows
//!
//! The first byte of a row's key gives its kind, and the module that owns the kind documents its format. Integers are
//! little-endian, unless they order rows. A changed format needs a new first byte, or a flag in the record.
//!
//! The store keeps a history from its first write, or from an earlier command that
//! [needs one](KvCommand::starts_history). It goes back as far as [`Retention`] allows, or to the last compaction.

pub mod api;
pub mod auth;
mod backup;
mod command;
mod compat;
mod cutover;
mod document;
mod error;
#[doc(hidden)]
pub mod etcd;
mod flags;
mod idempotency;
mod import;
#[doc(hidden)]
pub mod json;
mod key_range;
mod key_range_set;
mod lease;
#[doc(hidden)]
pub mod lock_key;
mod machine;
mod members;
mod mvcc;
mod quota;
mod rows;
#[doc(hidden)]
pub mod salvage;
mod stats;
#[cfg(test)]
mod tests;
// For our own crates: it may change in any release.
#[doc(hidden)]
pub mod tuning;
mod txn;
mod version;

pub use self::backup::LastBackup;
pub use self::command::{
    Condition, KvCommand, KvOutcome, KvResponse, LimitsChange, Malformed, PutCommand, RetentionChange,
};
#[doc(hidden)]
pub use self::cutover::EtcdOrigin;
pub use self::cutover::{Cutover, public_cluster_id};
pub use self::document::{DEPTH_MAX, Document, NotJson};
pub use self::error::{KvError, KvResult};
pub use self::flags::MemberFlags;
pub use self::idempotency::{CachedResponse, IdempotentCommand, IdempotentResponse};
pub use self::import::{Import, NotImported};
pub use self::key_range::KeyRange;
pub use self::lease::{Lease, TTL_S_MAX, TTL_S_MIN, attached, each_attached, each_lease, lease, leases};
pub use self::machine::Kv;
pub use self::members::{Alarm, MemberRegistry, MemberSlot};
pub use self::mvcc::count::RemainingCount;
pub use self::mvcc::events::{
    Events, UnreadEvent, changes_of, compacted, each_change, each_stored_change, events, events_in,
    first_event_revision, is_previous_dropped,
};
pub use self::mvcc::last_change::{LastChange, last_change, lease_deleted_at};
pub use self::mvcc::listing::{ListPage, Listing};
pub use self::mvcc::range::{Reserve, range, range_bytes, range_page, range_within};
pub use self::mvcc::range_stream::{MeasuredRange, RangeStream};
pub use self::mvcc::range_tombstone::{PendingDelete, pending_deletes};
pub use self::mvcc::record::Revision;
#[doc(hidden)]
pub use self::mvcc::removal_delay::delayed_revision;
pub use self::mvcc::retention::{Retention, compacted_for_size};
pub use self::mvcc::state::{SKIPPED_BY_NEW_CLUSTER, cluster, keeps_history, last_compaction};
pub use self::mvcc::versions::{StoredValue, Versions, stored, stored_within, value_len, versions, versions_within};
pub use self::quota::Settings;
pub use self::rows::{is_row_of_key, revision};
pub use self::stats::contents::Contents;
pub use self::stats::prefix_usage::{PrefixUsage, UsageByPrefix, prefix_usage};
pub use self::stats::{Usage, check_readable, hash, uncounted_bytes, usage};
pub use self::txn::budget::txn_work;
pub use self::txn::estimate::txn_bytes;
pub use self::txn::replay::{DroppedResponse, replay_txn};
pub use self::txn::{WRITE_RESPONSE_BYTES_MAX, read_short_txn, read_short_txn_within, read_txn, read_txn_within};
pub use self::version::{
    V0_DOCUMENTS, V1_HISTORY, V2_QUOTAS, V3_AUTH, V4_WORK_BUDGET, V5_ONE_PUT_ENCODING, V6_ETCD_MIGRATION,
    V7_COMPACTION_PACE, V8_ARCHIVE_RESTORE, V9_COMPLETE_HISTORY,
};

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use self::compat::*;

/// The maximum key length in bytes, on every replica: [`Kv`] rejects longer keys and the empty key. Even fully
/// percent-encoded, such a key fits into the 64 KiB that HTTP servers allow for a request line.
pub const KEY_BYTES_MAX: usize = 4096;

/// Request limits of an API. They may differ between replicas: [`Kv`] does not use them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum document size in bytes, including surrounding whitespace.
    pub value_bytes_max: usize,
    /// The page size when the request has no limit.
    pub page_items_default: usize,
    /// The maximum page size.
    pub page_items_max: usize,
    /// A page ends with the item that takes its keys and documents above this many bytes.
    pub page_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { value_bytes_max: 1 << 20, page_items_default: 100, page_items_max: 1000, page_bytes_max: 4 << 20 }
    }
}
