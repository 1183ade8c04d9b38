//! etcd's database and WAL, as a snapshot and as the directory of a member.

#[path = "../../core/kv/tests/history/etcd/fixture.rs"]
mod fixture;
#[allow(dead_code, reason = "no disk is full here")]
#[path = "../../core/kv/tests/history/etcd/memory_disk.rs"]
mod memory_disk;

use std::path::Path;
use std::sync::Arc;

use quorate_core::{ClusterId, Context, LogId, Membership, StateMachine};
use quorate_kv::api::{PutRequest, RangeRequest};
use quorate_kv::etcd::{
    EtcdDirectory, EtcdSetup, EtcdSnapshot, MigrationMode, OwnData, Revisions, Scratch, StagedState,
};
use quorate_kv::{Kv, KvCommand};

use self::fixture::{Rows, WalBuilder, database, rows_of};
use self::memory_disk::{MemoryDisk, MemoryFile};
use super::input::Input;

const PAGE_BYTES: usize = 4096;
/// Most of a page of a small store is padding.
const USED_BYTES: usize = 512;

/// A valid directory, changed as the input says, is rejected or becomes a state that can be read and exported again.
pub fn etcd_files(data: &[u8]) {
    let mut input = Input(data);
    let mut state = Rows::new();
    let context = Context::new(LogId::new(1, 1)).as_version(Kv.version());
    for _ in 0..input.index(8) {
        let key = vec![b'a' + input.u8() % 4].into();
        let number = i64::from(input.u8());
        let command = match input.index(5) {
            0 => KvCommand::Delete { key, condition: None },
            1 => KvCommand::Compact { revision: number % 8 },
            2 => KvCommand::LeaseGrant { id: 1, ttl_s: number },
            _ => KvCommand::Put(
                PutRequest { key, value: vec![7; 20 * number as usize].into(), ..Default::default() }.into(),
            ),
        };
        Kv.apply(&context, &command.encode(), &mut state);
    }
    let mut db = database(&state, 1);
    for _ in 0..input.index(6) {
        let at = input.index(db.len() / PAGE_BYTES) * PAGE_BYTES + input.index(USED_BYTES);
        db[at] = input.u8();
    }
    let scratch = Scratch::in_directory(MemoryDisk::default(), "/scratch".into(), 0).with_memory(200);
    let snapshot = EtcdSnapshot::open(Arc::new(MemoryFile::new(db.clone())));
    if let Ok((staged, _)) = snapshot.and_then(|snapshot| snapshot.convert(Revisions::Jump, [0; 32], &scratch)) {
        check(staged);
    }

    let mut wal = WalBuilder::new(1, &[("a".to_owned(), "http://a:1".to_owned())]);
    for index in 2..2 + input.index(6) as u64 {
        let kind = input.index(12) as u64;
        let data: Vec<_> = (0..input.index(40)).map(|_| input.u8()).collect();
        if kind < 6 {
            wal.record(kind, &data)
        } else {
            wal.entry(2, index, &data)
        };
    }
    let mut files = wal.with_database(db);
    for _ in 0..input.index(3) {
        let at = input.index(files[0].1.len());
        files[0].1[at] = input.u8();
    }
    let directory = EtcdDirectory::new(MemoryDisk::default().with(files), Path::new("/data"), None);
    drop(directory.survey());
    let mode = MigrationMode { may_migrate: true, is_forced: false };
    if let Ok(EtcdSetup::Migrate(member)) = directory.prepare(mode, OwnData::None, &|_| Ok(()))
        && let Ok(committed) = member.committed_state([0; 32], &scratch)
        && let Ok(digest) = committed.digest()
        && let Ok(comparison) = committed.compare(&digest, &[("b".to_owned(), digest.clone())].into())
        && let Ok(migrated) = member.complete(committed, ClusterId(1), &Membership::default())
    {
        assert!(comparison.differences.is_empty(), "a state equals itself");
        check(migrated.state);
    }
}

fn check(staged: StagedState) {
    let rows = rows_of(staged);
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let revision = quorate_kv::compacted(&rows);
    quorate_kv::range(&rows, &RangeRequest { revision: revision.cast_signed(), ..all }).expect("it is readable");
    quorate_kv::events(&rows, revision, usize::MAX).expect("they are readable");
    database(&rows, 1);
}
