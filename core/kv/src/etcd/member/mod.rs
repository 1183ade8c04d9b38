//! The data directory of a stopped etcd member, and its migration in place.
//!
//! An acknowledged write is in the WAL of a majority, but perhaps in no database, and beyond every stored commit index.
//! Of all voters, the one whose WAL ends with the greatest term and index has every committed entry (Raft's election
//! restriction). Its whole WAL is applied, as if it had been elected.

mod directory;
mod membership;
mod replay;
mod wal;

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_core::{ClusterId, Membership};
use sha2::{Digest, Sha256};

pub use self::directory::{EtcdDirectory, EtcdSetup, OwnData, is_marker};
use self::wal::Wal;
pub use self::wal::WalPosition;
use super::bolt::BoltReader;
use super::convert::{Conversion, Revisions, Summary};
use super::error::{EtcdError, EtcdResult};
use super::member_record::EtcdMember;
use super::schema;
use super::staging::{Scratch, StagedState};
use crate::mvcc::state::{self, HistoryState};
use crate::{Alarm, MemberRegistry, MemberSlot, cutover};

/// The database and the WAL of one member.
#[derive(Debug)]
pub struct MemberData {
    db: BoltReader,
    wal: Wal,
    members: BTreeMap<u64, EtcdMember>,
    /// A hash of the contents, if `etcdutl snapshot restore` made the directory and no etcd has run on it.
    restored: Option<u64>,
}

impl MemberData {
    /// `snap_file` reads a file in `member/snap`.
    fn new(db: BoltReader, wal: Wal, snap_file: &dyn Fn(&str) -> EtcdResult<Vec<u8>>) -> EtcdResult<Self> {
        let members = membership::at_end_of(&wal, &db, snap_file)?;
        let restored = wal.is_restored().then(|| content_hash(&db)).transpose()?;
        Ok(Self { db, wal, members, restored })
    }

    /// etcd's id of the cluster.
    pub fn cluster_id(&self) -> u64 {
        self.wal.cluster_id
    }

    /// This member; `None` if it was removed.
    pub fn own(&self) -> Option<&EtcdMember> {
        self.members.get(&self.wal.member_id)
    }

    /// All members, at the end of the WAL.
    pub fn members(&self) -> impl Iterator<Item = &EtcdMember> {
        self.members.values()
    }

    /// The end of the WAL.
    pub fn position(&self) -> WalPosition {
        self.wal.last
    }

    /// Equal on the members of one cluster, and on directories that were restored from one snapshot.
    pub fn fingerprint(&self) -> u64 {
        self.cluster_id() ^ self.restored.unwrap_or(0)
    }

    /// Converts the database, and applies the rest of the WAL. The result belongs to `cluster`, whose members are
    /// etcd's voters, and awaits its [cutover](crate::Cutover). Returns it with the number of applied entries.
    ///
    /// # Errors
    /// See [`EtcdError`].
    pub fn convert(
        &self,
        cluster: ClusterId,
        membership: &Membership,
        secret: [u8; 32],
        scratch: &Scratch,
    ) -> EtcdResult<(StagedState, Summary, usize)> {
        let alarms = self.alarms()?;
        let (mut staged, mut summary) = Conversion::run(&self.db, Revisions::Keep, secret, scratch)?;
        let (alarms, replayed) = replay::apply_tail(&mut staged, &self.wal, alarms)?;
        if alarms.iter().any(|alarm| alarm.kind == Alarm::CORRUPT) && self.restored.is_none() {
            let why = "etcd has raised a CORRUPT alarm, so its members may differ; start etcd again, replace the \
                       corrupt member, and disarm the alarm";
            return Err(EtcdError::Unsupported(why.to_owned()));
        }
        summary.revision = crate::revision(&staged);
        state::bind(&mut staged, cluster.0);
        cutover::begin(&mut staged, cluster.0, self.cluster_id());
        let seats = self.members().map(|member| slot(member, membership)).collect();
        let mut quota = HistoryState::read(&staged).map(|history| history.quota).unwrap_or_default();
        let registry = MemberRegistry { edition: 1, seats, alarms: Vec::new() };
        registry.write(&mut staged, &mut quota).expect("a converted state has no registry");
        staged.check().map(|()| (staged, summary, replayed))
    }

    fn alarms(&self) -> EtcdResult<Vec<Alarm>> {
        let mut alarms = Vec::new();
        self.db.each(schema::ALARM, &mut |entry| schema::decode("an alarm", entry.key).map(|it| alarms.push(it)))?;
        Ok(alarms)
    }
}

/// A voter keeps its id. A learner's id is reserved, and the learner joins with an empty store.
fn slot(member: &EtcdMember, membership: &Membership) -> MemberSlot {
    let slot = MemberSlot { id: member.id, peer_urls: member.peer_urls.clone(), ..MemberSlot::default() };
    match membership.members.iter().find(|(_, node)| !member.is_learner && node.name == member.name) {
        Some((id, node)) => MemberSlot { node: id.0, is_taken: true, seen_at: node.peer_addrs.clone(), ..slot },
        None => MemberSlot { is_learner: true, not_for: membership.members.keys().map(|id| id.0).collect(), ..slot },
    }
}

fn content_hash(db: &BoltReader) -> EtcdResult<u64> {
    let mut hash = Sha256::new();
    for bucket in [schema::AUTH, schema::ROLES, schema::USERS, schema::KEY, schema::LEASE] {
        db.each(bucket, &mut |entry| {
            hash.update(entry.key.encode_length_delimited_to_vec());
            hash.update(&entry.value);
            Ok(())
        })?;
    }
    Ok(u64::from_le_bytes(*hash.finalize().first_chunk().expect("a SHA-256 has 32 bytes")))
}
