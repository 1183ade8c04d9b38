//! The data directories of etcd's members. `tests/compat/migration` has the real etcd.

#[path = "../../../../core/kv/tests/history/etcd/fixture.rs"]
mod fixture;

use std::path::Path;

use quorate::inside::{DynDisk, Jobs, Platform};
use quorate_core::disk::{Disk, replace_file};
use quorate_kv::etcd::is_etcd_snapshot;
use quorate_sim::SplitMix;
use quorate_sim::platform::{FileClass, Machine};

pub(super) use self::fixture::CLUSTER_ID;
use self::fixture::{DELETE_RANGE, LEASE_GRANT, PUT, WalBuilder, database, nested, number, put_entry};
use super::history::{EarlierWrite, LEASE, state_after};
use super::unmonitored::{DATA_DIR, addr, name};

/// The term of the first committed writes. No run holds this many elections.
pub(super) const FIRST_TERM: u64 = 1_000_000;

/// A stopped etcd cluster. The id of a member is the number of its machine.
pub(super) struct Etcd {
    wals: Vec<WalBuilder>,
    /// The term of each committed write.
    terms: Vec<u64>,
}

impl Etcd {
    pub(super) fn new(members: u32) -> Self {
        let list: Vec<_> = (1..=members).map(|member| (name(member), format!("http://{}", addr(member)))).collect();
        Self { wals: (1..=members).map(|member| WalBuilder::new(member.into(), &list)).collect(), terms: Vec::new() }
    }

    /// Runs for two terms, until its history is `writes`. The first leader's entries are lost. The second leader's
    /// reach only some members, and each database is behind its WAL.
    pub(super) async fn run(&mut self, writes: &[EarlierWrite], machines: &[Machine], rng: &mut SplitMix) {
        let known = self.terms.len();
        let term = self.terms.last().map_or(FIRST_TERM, |last| last + 2);
        self.terms.resize(writes.len(), term);
        // The first entries have added the members.
        let index_of = |write: usize| (machines.len() + 1 + write) as u64;
        let leader = rng.below(machines.len() as u64) as usize;
        for (member, wal) in self.wals.iter_mut().enumerate() {
            let append = |wal: &mut WalBuilder, places: std::ops::Range<usize>| {
                for place in places {
                    wal.entry(self.terms[place], index_of(place), &entry(&writes[place]));
                }
            };
            append(wal, 0..known);
            for lost in known..known + rng.below(40) as usize {
                wal.entry(term - 1, index_of(lost), &put_entry("a/0", "\"never committed\""));
            }
            // After a rollback every member gets an entry: one without could not tell that etcd has run again.
            let len_min = if known == 0 { 0 } else { known + 1 };
            let drawn = rng.between(len_min as u64, writes.len() as u64) as usize;
            let len = if member == leader { writes.len() } else { drawn };
            append(wal, known..len);
            let applied = rng.between(0, len as u64) as usize;
            // A member may know of committed entries that its database lacks.
            let committed = rng.between(applied.max(known) as u64, len as u64) as usize;
            wal.commit(index_of(committed) - 1);
            let files = wal.with_database(database(&state_after(&writes[..applied]), index_of(applied) - 1));
            write_files(&machines[member], files).await;
        }
    }

    /// Writes the files of a cluster that has committed `writes`, but whose member `odd` has applied another first
    /// one.
    pub(super) async fn diverge(writes: &[EarlierWrite], machines: &[Machine], odd: &Machine, rng: &mut SplitMix) {
        let index_of = |write: usize| (machines.len() + 1 + write) as u64;
        for (machine, mut wal) in machines.iter().zip(Self::new(machines.len() as u32).wals) {
            for (place, write) in writes.iter().enumerate() {
                wal.entry(FIRST_TERM - 2, index_of(place), &entry(write));
            }
            wal.commit(index_of(writes.len()) - 1);
            let applied = rng.between(1, writes.len() as u64) as usize;
            let mut own = writes[..applied].to_vec();
            if machine.node() == odd.node() {
                // No later write hides this difference.
                own[0] = EarlierWrite::Put { key: "diverged", value: "1".to_owned(), lease: 0 };
            }
            write_files(machine, wal.with_database(database(&state_after(&own), index_of(applied) - 1))).await;
        }
    }
}

/// Whether etcd would not start on this machine, even after a power loss.
pub(super) fn is_sealed(machine: &Machine) -> bool {
    let files = machine.drive().durable_of(FileClass::Other);
    files.iter().any(|(path, content)| path.ends_with("member/snap/db") && !is_etcd_snapshot(content))
}

/// The write as etcd's `InternalRaftRequest`.
fn entry(write: &EarlierWrite) -> Vec<u8> {
    match write {
        EarlierWrite::Put { key, value, lease } => {
            nested(PUT, [nested(1, key), nested(2, value), number(3, lease.cast_unsigned())].concat())
        }
        EarlierWrite::Delete { key } => nested(DELETE_RANGE, nested(1, key)),
        EarlierWrite::Grant { ttl_s } => {
            nested(LEASE_GRANT, [number(1, ttl_s.cast_unsigned()), number(2, LEASE.cast_unsigned())].concat())
        }
    }
}

async fn write_files(machine: &Machine, files: Vec<(String, Vec<u8>)>) {
    let write = move |disk: &DynDisk| {
        let dir = Path::new(DATA_DIR);
        disk.create_dir_all(&dir.join("member/snap"))?;
        disk.create_dir_all(&dir.join("member/wal"))?;
        files.iter().try_for_each(|(path, content)| replace_file(disk, &dir.join(path), content))
    };
    let process = machine
        .boot(|platform| async move { Jobs::start(&DynDisk::new(platform.disk().clone()), "etcd").run(write).await });
    process.await.expect("nothing kills it").expect("the worker runs").expect("the disk has no faults");
    machine.kill();
}
