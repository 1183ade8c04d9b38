//! etcd's members at the end of its WAL.
//!
//! The ids come from Raft: from the last snapshot, and the configuration changes after it. The bucket `members` gives
//! only their names and URLs, since some versions of etcd leave removed members and promoted learners in it.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;

use super::wal::{ConfState, SnapshotRecord, Wal};
use crate::etcd::bolt::BoltReader;
use crate::etcd::error::{EtcdError, EtcdResult, RESTART_ETCD, corrupt};
use crate::etcd::member_record::{EtcdMember, parse, stored_members};
use crate::etcd::schema::decode;

/// The term of the entries that create a cluster. The first leader has the next.
const BOOTSTRAP_TERM: u64 = 1;
const ADD_VOTER: i32 = 0;
const REMOVE: i32 = 1;
const UPDATE: i32 = 2;
const ADD_LEARNER: i32 = 3;

#[derive(Message)]
struct ConfChangeProto {
    #[prost(int32, tag = "2")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    member: u64,
    /// The member, as JSON.
    #[prost(bytes = "bytes", tag = "4")]
    context: Bytes,
}

/// The content of a `.snap` file, or of its data: both have the next level in field 2.
#[derive(Message)]
struct SnapWrapper {
    #[prost(bytes = "bytes", tag = "2")]
    inner: Bytes,
}

#[derive(Message)]
struct SnapMetadata {
    #[prost(message, optional, tag = "1")]
    conf_state: Option<ConfState>,
}

pub(super) fn at_end_of(
    wal: &Wal,
    db: &BoltReader,
    snap_file: &dyn Fn(&str) -> EtcdResult<Vec<u8>>,
) -> EtcdResult<BTreeMap<u64, EtcdMember>> {
    let ConfState { voters, learners } = conf_state(&wal.snapshot, snap_file)?;
    let voters = voters.into_iter().map(|id| (id, false));
    let mut is_learner: BTreeMap<_, _> = voters.chain(learners.into_iter().map(|id| (id, true))).collect();
    let mut known = stored_members(db)?;
    for entry in wal.entries.iter().filter(|entry| entry.is_conf_change) {
        let ConfChangeProto { kind, member, context } = decode("a configuration change", wal.data(entry)?)?;
        if entry.at.term == BOOTSTRAP_TERM && !known.contains_key(&member) {
            // The restore of etcd 3.4 records the members only here.
            known.insert(member, parse(&context)?);
        }
        match kind {
            _ if entry.at.index <= wal.snapshot.index => {}
            ADD_VOTER | ADD_LEARNER if known.contains_key(&member) => {
                *is_learner.entry(member).or_insert(true) &= kind == ADD_LEARNER;
            }
            ADD_VOTER | ADD_LEARNER if entry.at.index > wal.applied => {
                let added = parse(&context)?;
                let members = known.values().filter(|other| is_learner.contains_key(&other.id));
                // etcd rejects a URL that another member has. A promotion has none.
                let is_taken = members.flat_map(|other| &other.peer_urls).any(|url| added.peer_urls.contains(url));
                if !is_taken && !added.peer_urls.is_empty() {
                    known.insert(member, added);
                    is_learner.insert(member, kind == ADD_LEARNER);
                }
            }
            REMOVE => _ = is_learner.remove(&member),
            UPDATE if entry.at.index > wal.applied => {
                if let Some(updated) = known.get_mut(&member) {
                    updated.peer_urls = parse(&context)?.peer_urls;
                }
            }
            // etcd has rejected the member, or the database has the change.
            _ => {}
        }
    }
    let member = |(id, is_learner)| {
        let unknown =
            || EtcdError::Unsupported(format!("etcd was stopped while it added member {id:x}; {RESTART_ETCD}"));
        Ok((id, EtcdMember { is_learner, ..known.remove(&id).ok_or_else(unknown)? }))
    };
    is_learner.into_iter().map(member).collect()
}

fn conf_state(snapshot: &SnapshotRecord, snap_file: &dyn Fn(&str) -> EtcdResult<Vec<u8>>) -> EtcdResult<ConfState> {
    if snapshot.index == 0 || snapshot.conf_state.is_some() {
        return Ok(snapshot.conf_state.clone().unwrap_or_default());
    }
    let name = snapshot.file_name();
    let data = decode::<SnapWrapper>(&name, snap_file(&name)?.into())?.inner;
    let metadata: SnapMetadata = decode(&name, decode::<SnapWrapper>(&name, data)?.inner)?;
    metadata.conf_state.ok_or_else(|| corrupt(format_args!("{name} lists no members")))
}
