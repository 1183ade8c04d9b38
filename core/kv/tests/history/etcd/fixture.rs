//! Builds etcd's files, for tests here, in the simulator and in the fuzzer. `tests/compat` has the real etcd.
#![allow(dead_code, reason = "each user needs a part")]

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::snapshot::BackupVerifier;
use quorate_core::{LogId, NodeId};
use quorate_kv::etcd::{Scratch, SnapshotWriter, StagedState};

pub type Rows = BTreeMap<Bytes, Bytes>;

/// The fields of etcd's `InternalRaftRequest`.
pub const PUT: u64 = 4;
pub const DELETE_RANGE: u64 = 5;
pub const TXN: u64 = 6;
pub const COMPACT: u64 = 7;
pub const LEASE_GRANT: u64 = 8;
pub const LEASE_REVOKE: u64 = 9;
pub const ALARM: u64 = 10;

pub const CLUSTER_ID: u64 = 0xe7cd_e7cd_e7cd;

/// A protobuf field with a number.
pub fn number(field: u64, value: u64) -> Vec<u8> {
    [varint(field << 3), varint(value)].concat()
}

/// A protobuf field with bytes.
pub fn nested(field: u64, value: impl AsRef<[u8]>) -> Vec<u8> {
    [varint(field << 3 | 2), varint(value.as_ref().len() as u64), value.as_ref().to_vec()].concat()
}

fn varint(value: u64) -> Vec<u8> {
    if value < 0x80 { vec![value as u8] } else { [vec![value as u8 | 0x80], varint(value >> 7)].concat() }
}

/// The payload of an entry that puts a key.
pub fn put_entry(key: &str, value: &str) -> Vec<u8> {
    nested(PUT, [nested(1, key), nested(2, value)].concat())
}

/// The snapshot of a state that includes the entries up to `index`.
pub fn snapshot(state: &Rows, index: u64, time: Duration, scratch: &Scratch) -> Vec<u8> {
    let mut writer =
        SnapshotWriter::new(state, LogId::new(1, index), time, [(NodeId(1), "a".to_owned())].into(), scratch)
            .expect("it sorts");
    let file =
        std::iter::from_fn(|| writer.next_part(state).expect("the state is readable")).collect::<Vec<_>>().concat();
    assert_eq!(file.len() as u64, writer.total_bytes());
    file
}

/// The same, as `member/snap/db`.
pub fn database(state: &Rows, index: u64) -> Vec<u8> {
    let mut file = snapshot(state, index, Duration::ZERO, &Scratch::in_memory());
    file.truncate(file.len() - 32);
    file
}

/// The rows in the backup of a staged state.
pub fn rows_of(state: StagedState) -> Rows {
    let mut verifier = BackupVerifier::default();
    let mut rows = Rows::new();
    for part in state.into_backup() {
        let add = |key: &[u8], value: &Bytes| _ = rows.insert(Bytes::copy_from_slice(key), value.clone());
        verifier.push_and_visit_pairs(&part.expect("the source is readable"), add).expect("the backup is valid");
    }
    verifier.finish().expect("the backup is complete");
    rows
}

/// The WAL of one member.
#[derive(Clone)]
pub struct WalBuilder {
    pub files: Vec<Vec<u8>>,
    member: u64,
    crc: u32,
}

impl WalBuilder {
    /// Starts with the entries that bootstrap a cluster. The members have the ids and the indexes 1, 2, and so on.
    pub fn new(member: u64, names_and_urls: &[(String, String)]) -> Self {
        let mut wal = Self { files: Vec::new(), member, crc: 0 };
        wal.cut().record(5, &[]);
        for (id, (name, url)) in (1..).zip(names_and_urls) {
            wal.conf_change(1, id, 0, id, &format!(r#"{{"id":{id},"name":"{name}","peerURLs":["{url}"]}}"#));
        }
        wal.commit(names_and_urls.len() as u64);
        wal
    }

    /// Starts the next file.
    pub fn cut(&mut self) -> &mut Self {
        self.files.push(Vec::new());
        let metadata = [number(1, self.member), number(2, CLUSTER_ID)].concat();
        self.record(4, &[]).record(1, &metadata)
    }

    pub fn entry(&mut self, term: u64, index: u64, data: &[u8]) -> &mut Self {
        self.record(2, &[number(2, term), number(3, index), nested(4, data)].concat())
    }

    pub fn conf_change(&mut self, term: u64, index: u64, kind: u64, member: u64, json: &str) -> &mut Self {
        let change = [number(2, kind), number(3, member), nested(4, json)].concat();
        self.record(2, &[number(1, 1), number(2, term), number(3, index), nested(4, change)].concat())
    }

    pub fn commit(&mut self, index: u64) -> &mut Self {
        self.record(3, &number(3, index))
    }

    pub fn snapshot(&mut self, term: u64, index: u64, voters: &[u64]) -> &mut Self {
        let voters: Vec<_> = voters.iter().flat_map(|voter| number(1, *voter)).collect();
        self.record(5, &[number(1, index), number(2, term), nested(3, voters)].concat())
    }

    pub fn record(&mut self, kind: u64, data: &[u8]) -> &mut Self {
        self.crc = crc32c::crc32c_append(self.crc, data);
        let record = [number(1, kind), number(2, self.crc.into()), nested(3, data)].concat();
        let padding = record.len().next_multiple_of(8) - record.len();
        let length = record.len() as u64 | if padding > 0 { (0x80 | padding as u64) << 56 } else { 0 };
        let file = self.files.last_mut().expect("there is a file");
        file.extend(length.to_le_bytes().into_iter().chain(record).chain(vec![0; padding]));
        self
    }

    /// The files of a data directory, by their paths in it. As in etcd, the last WAL file is preallocated.
    pub fn with_database(&self, database: Vec<u8>) -> Vec<(String, Vec<u8>)> {
        let name = |sequence: usize| format!("member/wal/{sequence:016x}-{sequence:016x}.wal");
        let mut files: Vec<_> = self.files.iter().enumerate().map(|(at, file)| (name(at), file.clone())).collect();
        files.last_mut().expect("there is a file").1.extend([0; 2048]);
        files.push(("member/snap/db".to_owned(), database));
        files
    }
}
