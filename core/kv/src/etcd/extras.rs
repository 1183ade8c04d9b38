//! The bucket `quorate` of a snapshot: the parts of the state that etcd has no place for. etcd ignores the bucket.
//!
//! ```text
//! "header"   a Header, as protobuf
//! '/' row    a row of the state: the retention, the members' flags, an idempotency record, or the record of the last
//!            backup
//! ```
//!
//! etcd keeps the bucket when it runs on the snapshot. The bucket is then outdated, and is ignored.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quorate_core::{NodeId, StateRef};

use super::bolt::BoltReader;
use super::error::{EtcdResult, corrupt};
use super::schema::{self, QUORATE};
use super::staging::{Extent, StateBuilder};
use crate::auth::AuthStatus;
use crate::rows::{after_prefix, nanos, row};
use crate::{KvCommand, Settings, backup, flags, idempotency, mvcc};

const HEADER: &str = "header";
const ROW: u8 = b'/';

#[derive(Clone, PartialEq, Message)]
pub(super) struct Header {
    #[prost(uint64, tag = "1")]
    revision: u64,
    #[prost(uint64, tag = "2")]
    auth_revision: u64,
    /// The cluster time.
    #[prost(uint64, tag = "3")]
    time_ns: u64,
    /// The command that sets the store's limits; empty if it has none.
    #[prost(bytes = "bytes", tag = "4")]
    limits: Bytes,
    #[prost(string, repeated, tag = "5")]
    pub(super) members: Vec<String>,
    /// The ids of these members; empty if `dd2b5f45` or an earlier release wrote the snapshot.
    #[prost(fixed64, repeated, tag = "6")]
    pub(super) node_ids: Vec<u64>,
    #[prost(bool, tag = "7")]
    pub(super) has_keys: bool,
}

impl Header {
    /// The header as it was written, if there is one.
    pub(super) fn stored(db: &BoltReader) -> EtcdResult<Option<Self>> {
        db.get(QUORATE, HEADER)?.map(|bytes| schema::decode("Quorate's header", bytes)).transpose()
    }

    /// The header, unless it is missing, or the store has changed since it was written.
    pub(super) fn read(db: &BoltReader, revision: u64, auth: AuthStatus) -> EtcdResult<Option<Self>> {
        Ok(Self::stored(db)?.filter(|header| (header.revision, header.auth_revision) == (revision, auth.revision)))
    }

    pub(super) fn time(&self) -> Duration {
        Duration::from_nanos(self.time_ns)
    }

    pub(super) fn settings(&self) -> EtcdResult<Option<Settings>> {
        match KvCommand::decode(&self.limits) {
            _ if self.limits.is_empty() => Ok(None),
            Ok(KvCommand::SetLimits(settings)) => Ok(Some(settings)),
            _ => Err(corrupt("the limits in Quorate's header are corrupt, or a newer version wrote them")),
        }
    }
}

/// The prefixes of the rows that the bucket holds.
fn prefixes() -> impl Iterator<Item = &'static [u8]> {
    [&idempotency::ROWS[..], &mvcc::retention::SETTINGS, &[backup::BACKUP, flags::FLAGS]].concat().into_iter()
}

/// Calls `each` for the entries of the bucket.
pub(super) fn export(
    state: &dyn StateRef,
    time: Duration,
    members: BTreeMap<NodeId, String>,
    has_keys: bool,
    each: &mut impl FnMut(&[u8], &[u8]) -> EtcdResult<()>,
) -> EtcdResult<()> {
    let limits = crate::usage(state).settings.map(|settings| KvCommand::SetLimits(settings).encode());
    let revision = crate::revision(state).max(1);
    let auth_revision = AuthStatus::read(state).revision;
    let header = Header {
        revision,
        auth_revision,
        time_ns: nanos(time),
        limits: limits.unwrap_or_default(),
        node_ids: members.keys().map(|id| id.0).collect(),
        members: members.into_values().collect(),
        has_keys,
    };
    let mut result = each(HEADER.as_bytes(), &header.encode_to_vec());
    for prefix in prefixes() {
        state.range(Included(prefix), Excluded(&after_prefix(prefix)), &mut |key, value| {
            result = std::mem::replace(&mut result, Ok(())).and_then(|()| each(&row(ROW, key), value));
            result.is_ok()
        });
    }
    result
}

/// Adds the rows of the bucket to a state.
pub(super) fn import(db: &BoltReader, rows: &mut StateBuilder) -> EtcdResult<()> {
    let prefixes: Vec<_> = prefixes().collect();
    db.each(QUORATE, &mut |entry| match entry.key.strip_prefix(&[ROW]) {
        Some(key) if prefixes.iter().any(|prefix| key.starts_with(prefix)) => {
            rows.push(key, &entry.value, Extent::default())
        }
        _ => Ok(()),
    })
}
