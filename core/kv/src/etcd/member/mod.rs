//! The data directory of a stopped etcd member, and its migration in place.
//!
//! An acknowledged write is in the WAL of a majority, but perhaps in no database, and beyond every stored commit index.
//! Of all voters, the one whose WAL ends with the greatest term and index has every committed entry (Raft's election
//! restriction). Its whole WAL is applied, as if it had been elected.
//!
//! ```text
//! MemberData ─► CommittedState, which every voter compares with the others' ─► MigratedState, on that one voter
//! ```

mod compare;
mod directory;
mod marker;
mod membership;
mod replay;
mod replay_auth;
mod stamp;
mod survey;
mod wal;

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_core::{ClusterId, LogId, Membership};
use sha2::{Digest, Sha256};

pub use self::compare::Comparison;
pub use self::directory::{EtcdDirectory, EtcdSetup, MigrationMode, OwnData, is_migration_file};
pub use self::marker::is_marker;
use self::replay::Replay;
pub use self::stamp::MemberChange;
pub use self::survey::Survey;
use self::wal::Wal;
pub use self::wal::WalPosition;
use super::bolt::BoltReader;
use super::convert::{Conversion, Revisions, Summary, UNKNOWN_CLUSTER, storage_version};
use super::error::{EtcdError, EtcdResult};
use super::member_record::EtcdMember;
use super::schema;
use super::staging::{Scratch, StagedState};
use crate::mvcc::state::{self, HistoryState};
use crate::{Alarm, EtcdOrigin, MemberRegistry, MemberSlot, cutover};

/// What a `.snap` file has for each key of the v2 API.
const V2_KEY: &[u8] = br#""Path":"/1/"#;

/// The database and the WAL of one member.
#[derive(Debug)]
pub struct MemberData {
    db: BoltReader,
    wal: Wal,
    members: BTreeMap<u64, EtcdMember>,
    /// A hash of the contents, if `etcdutl snapshot restore` made the directory and no etcd has run on it.
    restored: Option<u64>,
    /// Whether this member starts a new cluster without the others.
    is_forced: bool,
    warnings: Vec<String>,
}

/// A member's database, with the entries that the member knows to be committed.
pub struct CommittedState {
    replay: Replay,
    summary: Summary,
}

/// The initial state of a migrated cluster.
pub struct MigratedState {
    /// It awaits its [cutover](crate::Cutover).
    pub state: StagedState,
    /// What the database had, with the revision of the state.
    pub summary: Summary,
    /// The number of entries that were only in the WAL.
    pub replayed_entries: usize,
}

impl MemberData {
    /// `snap_file` reads a file in `member/snap`.
    fn new(db: BoltReader, wal: Wal, snap_file: &dyn Fn(&str) -> EtcdResult<Vec<u8>>) -> EtcdResult<Self> {
        let members = membership::at_end_of(&wal, &db, snap_file)?;
        let restored = wal.is_restored().then(|| content_hash(&db)).transpose()?;
        let mut warnings = Vec::new();
        // Only the warning depends on this file, so it may be missing.
        let snap = snap_file(&wal.snapshot.file_name()).unwrap_or_default();
        if wal.last_v2_write > wal.snapshot.index || snap.windows(V2_KEY.len()).any(|text| text == V2_KEY) {
            warnings.push("etcd has keys of the v2 API. They are dropped: Quorate serves only v3".to_owned());
        }
        Ok(Self { db, wal, members, restored, is_forced: false, warnings })
    }

    /// Drops the other members, as `--force-new-cluster` does.
    fn force(&mut self) {
        self.is_forced = true;
        self.members.retain(|id, _| *id == self.wal.member_id);
        for own in self.members.values_mut() {
            own.is_learner = false;
        }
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

    /// Whether `etcdutl snapshot restore` made the directory, and no etcd has run on it.
    pub fn is_restored(&self) -> bool {
        self.restored.is_some()
    }

    /// What the files have, and a migration does not keep.
    pub fn warnings(&self) -> Vec<String> {
        let cut = self.wal.cut_at.map(|offset| {
            format!(
                "etcd's WAL was cut at a damaged record, at byte {offset} of {}: nothing after entry {} is read. This \
                 is normal after a crash. After disk corruption, writes that no other member has are lost",
                self.wal.last_name(),
                self.wal.last.index
            )
        });
        cut.into_iter().chain(self.warnings.clone()).collect()
    }

    /// Converts the database, and applies the committed entries that it lacks.
    ///
    /// # Errors
    /// See [`EtcdError`].
    pub fn committed_state(&self, secret: [u8; 32], scratch: &Scratch) -> EtcdResult<CommittedState> {
        let (staged, summary) = Conversion::run(&self.db, Revisions::Keep, secret, scratch)?;
        let mut replay = Replay::new(staged, &self.wal, alarms(&self.db)?, storage_version(&self.db)?, secret)?;
        replay.advance(&self.wal, self.wal.committed)?;
        self.check_alarms(replay.alarms())?;
        Ok(CommittedState { replay, summary })
    }

    /// Applies the rest of the WAL. The result belongs to `cluster`, whose members are etcd's voters.
    ///
    /// # Errors
    /// See [`EtcdError`].
    pub fn complete(
        &self,
        committed: CommittedState,
        cluster: ClusterId,
        membership: &Membership,
    ) -> EtcdResult<MigratedState> {
        let CommittedState { mut replay, mut summary } = committed;
        replay.advance(&self.wal, self.wal.last.index)?;
        self.check_alarms(replay.alarms())?;
        let replayed_entries = replay.entries();
        let mut state = replay.finish();
        summary.revision = crate::revision(&state);
        cutover::begin(&mut state);
        if self.is_forced {
            // The other members may have served later revisions, so the new cluster jumps when it claims the store.
            state::bind(&mut state, UNKNOWN_CLUSTER);
        } else {
            self.bind(&mut state, cluster, membership);
        }
        state.check()?;
        Ok(MigratedState { state, summary, replayed_entries })
    }

    /// Lets `cluster` continue with etcd's revisions and ids.
    fn bind(&self, state: &mut StagedState, cluster: ClusterId, membership: &Membership) {
        state::bind(state, cluster.0);
        // etcdutl derives the same cluster id again, but a restored cluster has gone back in time.
        if !self.is_restored() {
            let last = Some(LogId::new(self.wal.last.term, self.wal.last.index));
            EtcdOrigin { cluster_id: self.cluster_id(), last }.write(state, cluster.0);
        }
        let seats = self.members().map(|member| self.slot(member, membership)).collect();
        let mut quota = HistoryState::read(state).map(|history| history.quota).unwrap_or_default();
        let registry = MemberRegistry { edition: 1, seats, alarms: Vec::new() };
        registry.write(state, &mut quota).expect("a converted state has no registry");
    }

    /// A voter keeps its id. That of a learner, or of a member that has never started, is reserved.
    fn slot(&self, member: &EtcdMember, membership: &Membership) -> MemberSlot {
        let EtcdMember { id, peer_urls, is_learner, .. } = member.clone();
        let slot = MemberSlot { id, peer_urls, is_learner, ..MemberSlot::default() };
        let mut nodes = membership.members.iter();
        // A single voter is listed under its new name, if it has one.
        let node = if nodes.len() == 1 && id == self.wal.member_id {
            nodes.next()
        } else {
            nodes.find(|(_, node)| !is_learner && node.name == member.name)
        };
        match node {
            Some((id, node)) => MemberSlot { node: id.0, is_taken: true, seen_at: node.peer_addrs.clone(), ..slot },
            None => MemberSlot { not_for: membership.members.keys().map(|id| id.0).collect(), ..slot },
        }
    }

    /// With a restore or a forced cluster, the operator has chosen the data.
    fn check_alarms(&self, alarms: &[Alarm]) -> EtcdResult<()> {
        if alarms.iter().all(|alarm| alarm.kind != Alarm::CORRUPT) || self.is_restored() || self.is_forced {
            return Ok(());
        }
        let why = "etcd has raised a CORRUPT alarm, so its members may differ; start etcd again, replace the corrupt \
                   member, and disarm the alarm";
        Err(EtcdError::Unsupported(why.to_owned()))
    }
}

fn alarms(db: &BoltReader) -> EtcdResult<Vec<Alarm>> {
    let mut alarms = Vec::new();
    db.each(schema::ALARM, &mut |entry| schema::decode("an alarm", entry.key).map(|it| alarms.push(it)))?;
    Ok(alarms)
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
