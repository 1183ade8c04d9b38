//! Reads etcd's write-ahead log: the files `<sequence>-<index>.wal`, in order.
//!
//! ```text
//! frame    length, 7 bytes | 0x80 + the padding, if there is any | a Record, as protobuf | padding to 8 bytes
//! ```
//!
//! A record has a CRC-32C of all data so far, across files. A length of 0 ends a file. An entry replaces the entries
//! from its index on. The last record of the last file may be torn; it was not acknowledged.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use quorate_core::disk::File;
use quorate_core::probe;

use crate::etcd::error::{EtcdError, EtcdResult, RESTART_ETCD, corrupt};
use crate::etcd::schema::{decode, fields};
use crate::tuning::ETCD_FILES;

const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const HARD_STATE: i64 = 3;
/// Starts a file, with the CRC of the files before it.
const CRC: i64 = 4;
const SNAPSHOT: i64 = 5;

const NORMAL_ENTRY: i32 = 0;
/// The fields of a request of the v2 API.
const V2_METHOD: u64 = 2;
const V2_PATH: u64 = 3;
const LENGTH_BYTES: u64 = 8;
const SECTOR_BYTES: u64 = 512;
/// The limit on the memory that a corrupt length can claim.
const RECORD_BYTES_MAX: u64 = 256 << 20;

/// The position of an entry. A greater one is more up to date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WalPosition {
    /// The Raft term.
    pub term: u64,
    /// The Raft index.
    pub index: u64,
}

/// The parts of a WAL that a migration needs.
#[derive(Debug, Default)]
pub(super) struct Wal {
    files: Vec<WalFile>,
    pub(super) cluster_id: u64,
    pub(super) member_id: u64,
    /// The index of the last entry that the database includes.
    pub(super) applied: u64,
    /// The index of the last entry that this member knows to be committed.
    pub(super) committed: u64,
    /// The last committed Raft snapshot.
    pub(super) snapshot: SnapshotRecord,
    pub(super) last: WalPosition,
    /// All configuration changes, and the other entries after `applied`.
    pub(super) entries: Vec<EntryAt>,
    /// Whether the WAL has an entry that is not a configuration change.
    has_run: bool,
    /// Where the last file has bytes that are no valid record.
    pub(super) cut_at: Option<u64>,
    /// The index of the last entry that writes a key of the v2 API; 0 for none.
    pub(super) last_v2_write: u64,
}

#[derive(Debug)]
pub(super) struct WalFile {
    pub(super) name: String,
    pub(super) file: Arc<dyn File>,
}

/// Where an entry is stored.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntryAt {
    pub(super) at: WalPosition,
    pub(super) is_conf_change: bool,
    file: usize,
    offset: u64,
    pub(super) len: u64,
}

#[derive(Message)]
struct WalRecord {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    crc: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

#[derive(Message)]
struct EntryProto {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    data: Bytes,
}

#[derive(Message)]
struct MetadataProto {
    #[prost(uint64, tag = "1")]
    member_id: u64,
    #[prost(uint64, tag = "2")]
    cluster_id: u64,
}

#[derive(Message)]
struct HardStateProto {
    #[prost(uint64, tag = "3")]
    commit: u64,
}

#[derive(Clone, Message)]
pub(super) struct SnapshotRecord {
    #[prost(uint64, tag = "1")]
    pub(super) index: u64,
    #[prost(uint64, tag = "2")]
    pub(super) term: u64,
    /// From etcd 3.5 on.
    #[prost(message, optional, tag = "3")]
    pub(super) conf_state: Option<ConfState>,
}

#[derive(Clone, Message)]
pub(super) struct ConfState {
    #[prost(uint64, repeated, tag = "1")]
    pub(super) voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    pub(super) learners: Vec<u64>,
}

/// The state of a scan, across files.
#[derive(Default)]
struct Scan {
    wal: Wal,
    crc: u32,
    commit: u64,
    snapshots: Vec<SnapshotRecord>,
    /// The entries from this index to the last have no gap.
    gapless_from: u64,
}

/// A buffered reader of one file.
struct FrameReader<'a> {
    file: &'a dyn File,
    offset: u64,
    unread: Bytes,
}

impl Wal {
    /// Reads all files, which are sorted by name. `applied` is the last index that the database includes.
    pub(super) fn read(files: Vec<WalFile>, applied: WalPosition) -> EtcdResult<Self> {
        let sequences: Vec<_> = files.iter().filter_map(|file| sequence_of(&file.name)).collect();
        if files.is_empty() || !sequences.windows(2).all(|pair| pair[0].checked_add(1) == Some(pair[1])) {
            return Err(corrupt("files of its WAL are missing"));
        }
        let mut scan = Scan { wal: Self { applied: applied.index, ..Self::default() }, ..Scan::default() };
        for (number, WalFile { name, file }) in files.iter().enumerate() {
            scan.read_file(&**file, number, number + 1 == files.len()).map_err(|error| match error {
                EtcdError::Corrupt(why) => corrupt(format_args!("the WAL file {name} is corrupt: {why}")),
                error => error,
            })?;
        }
        Ok(Self { files, ..scan.finish(applied)? })
    }

    /// Whether `etcdutl snapshot restore` has made this WAL, and no cluster has run on it.
    pub(super) fn is_restored(&self) -> bool {
        !self.has_run && self.snapshot.index > 0 && self.last == WalPosition { term: 1, index: self.snapshot.index }
    }

    /// The name of the last file.
    pub(super) fn last_name(&self) -> &str {
        self.files.last().map_or("", |file| &file.name)
    }

    /// The payload of an entry.
    pub(super) fn data(&self, entry: &EntryAt) -> EtcdResult<Bytes> {
        let mut record = vec![0; entry.len as usize];
        self.files[entry.file].file.read_at(entry.offset, &mut record)?;
        let WalRecord { data, .. } = decode("a WAL record", record.into())?;
        Ok(decode::<EntryProto>("a WAL entry", data)?.data)
    }
}

/// The sequence number in the name of a WAL file; `None` for another file.
pub(super) fn sequence_of(name: &str) -> Option<u64> {
    let (sequence, index) = name.strip_suffix(".wal")?.split_once('-')?;
    u64::from_str_radix(index, 16).and(u64::from_str_radix(sequence, 16)).ok()
}

impl Scan {
    fn read_file(&mut self, file: &dyn File, number: usize, is_last: bool) -> EtcdResult<()> {
        let mut frames = FrameReader { file, offset: 0, unread: Bytes::new() };
        let file_len = file.len()?;
        loop {
            let start = frames.offset;
            let word = frames.take(LENGTH_BYTES)?.first_chunk().map_or(0, |word| u64::from_le_bytes(*word));
            if word == 0 {
                // A lost sector looks like the end. In an earlier file, the CRC of the next one reveals it.
                if is_last && !frames.has_only_zeros()? {
                    self.wal.cut_at = Some(start);
                }
                return Ok(());
            }
            let offset = frames.offset;
            let len = word & (u64::MAX >> 8);
            let padded = len + if word >> 63 == 1 { word >> 56 & 7 } else { 0 };
            let invalid = || corrupt(format_args!("the record at byte {offset} is invalid"));
            if padded > RECORD_BYTES_MAX {
                return Err(invalid());
            }
            let is_short = offset + padded > file_len;
            let frame = if is_short { Bytes::new() } else { frames.take(padded)? };
            let record = frame.get(..len as usize).and_then(|record| WalRecord::decode(frame.slice_ref(record)).ok());
            match record.filter(|record| !is_short && self.continues_crc(record)) {
                Some(record) => self.add(record, EntryAt::in_file(number, offset, len))?,
                None if is_last && (is_short || is_torn(offset, &frame)) => {
                    self.wal.cut_at = Some(start);
                    return Ok(());
                }
                None => return Err(invalid()),
            }
        }
    }

    fn continues_crc(&self, record: &WalRecord) -> bool {
        match record.kind {
            // The first file continues files that were purged.
            CRC => self.crc == 0 || self.crc == record.crc,
            _ => crc32c::crc32c_append(self.crc, &record.data) == record.crc,
        }
    }

    fn add(&mut self, WalRecord { kind, crc, data }: WalRecord, stored: EntryAt) -> EtcdResult<()> {
        self.crc = crc;
        let wal = &mut self.wal;
        match kind {
            CRC => {}
            METADATA => {
                let MetadataProto { member_id, cluster_id } = decode("its metadata", data)?;
                if wal.member_id != 0 && (wal.member_id, wal.cluster_id) != (member_id, cluster_id) {
                    return Err(corrupt("it belongs to another member than the file before it"));
                }
                wal.member_id = member_id;
                wal.cluster_id = cluster_id;
            }
            HARD_STATE => self.commit = decode::<HardStateProto>("a hard state", data)?.commit,
            SNAPSHOT => self.snapshots.push(decode("a snapshot record", data)?),
            ENTRY => {
                let EntryProto { kind, term, index, data } = decode("an entry", data)?;
                if kind == NORMAL_ENTRY && is_v2_write(&data) {
                    wal.last_v2_write = index;
                }
                if wal.last.index == 0 || !(self.gapless_from..=wal.last.index.saturating_add(1)).contains(&index) {
                    self.gapless_from = index;
                }
                probe!("migration: an entry of etcd's WAL replaces earlier ones", index <= wal.last.index);
                wal.last = WalPosition { term, index };
                wal.has_run |= kind == NORMAL_ENTRY;
                wal.entries.truncate(wal.entries.partition_point(|entry| entry.at.index < index));
                let entry = EntryAt { at: wal.last, is_conf_change: kind != NORMAL_ENTRY, ..stored };
                wal.entries.extend((entry.is_conf_change || index > wal.applied).then_some(entry));
            }
            _ => return Err(corrupt(format_args!("a record has the unknown type {kind}"))),
        }
        Ok(())
    }

    fn finish(self, applied: WalPosition) -> EtcdResult<Wal> {
        let Self { mut wal, commit, snapshots, gapless_from, .. } = self;
        if wal.member_id == 0 {
            return Err(corrupt("its WAL has no metadata"));
        }
        // etcd records a snapshot that it receives before it commits to it.
        wal.snapshot = snapshots.into_iter().rfind(|snapshot| snapshot.index <= commit).unwrap_or_default();
        let snapshot = WalPosition { term: wal.snapshot.term, index: wal.snapshot.index };
        if wal.applied < snapshot.index {
            let why = format!("etcd was stopped while it installed a snapshot from its leader; {RESTART_ETCD}");
            return Err(EtcdError::Unsupported(why));
        }
        // A received snapshot has replaced these entries, but they stay in the file.
        if wal.last.index <= snapshot.index || wal.last.term < snapshot.term {
            wal.entries.retain(|entry| entry.at.index <= snapshot.index);
            wal.last = snapshot;
        }
        if wal.last.index.max(applied.index) < commit {
            return Err(corrupt(format_args!("its WAL ends at entry {}, but {commit} is committed", wal.last.index)));
        }
        if wal.last.index > applied.index && gapless_from > applied.index + 1 {
            let why = format_args!("its WAL lacks the entries after {}, where its database ends", applied.index);
            return Err(corrupt(why));
        }
        // A leader can apply an entry before its own WAL has it.
        if wal.last.index < applied.index {
            wal.last = WalPosition { term: applied.term.max(wal.last.term), index: applied.index };
        }
        wal.committed = commit.max(applied.index);
        Ok(wal)
    }
}

impl SnapshotRecord {
    /// The name of the snapshot's file in `member/snap`.
    pub(super) fn file_name(&self) -> String {
        format!("{:016x}-{:016x}.snap", self.term, self.index)
    }
}

impl EntryAt {
    fn in_file(file: usize, offset: u64, len: u64) -> Self {
        Self { at: WalPosition::default(), is_conf_change: false, file, offset, len }
    }
}

impl FrameReader<'_> {
    /// The next bytes; fewer at the end of the file.
    fn take(&mut self, len: u64) -> EtcdResult<Bytes> {
        if (self.unread.len() as u64) < len {
            let read_bytes = ETCD_FILES.wal_read_bytes;
            let size = if read_bytes.is_exceeded_by(len) { len } else { read_bytes.get() };
            let mut bytes = vec![0; size as usize];
            let read = self.file.read_at(self.offset, &mut bytes)?;
            bytes.truncate(read);
            self.unread = bytes.into();
        }
        let taken = self.unread.split_to(self.unread.len().min(len as usize));
        self.offset += taken.len() as u64;
        Ok(taken)
    }

    /// Whether the rest of the file is as it was preallocated.
    fn has_only_zeros(&mut self) -> EtcdResult<bool> {
        loop {
            let bytes = self.take(self.unread.len().max(1) as u64)?;
            // Without an early exit, the loop is vectorized.
            if bytes.iter().fold(0, |all, byte| all | byte) != 0 {
                return Ok(false);
            }
            if bytes.is_empty() {
                return Ok(true);
            }
        }
    }
}

/// etcd's test for an interrupted write: the file is preallocated, so some sector of the record is still all zeros.
fn is_torn(offset: u64, frame: &[u8]) -> bool {
    let (first, rest) = frame.split_at(frame.len().min((SECTOR_BYTES - offset % SECTOR_BYTES) as usize));
    std::iter::once(first).chain(rest.chunks(SECTOR_BYTES as usize)).any(|sector| sector.iter().all(|byte| *byte == 0))
}

/// Whether an entry is a request of the v2 API that writes a client's key. etcd's own keys are below `/0`.
fn is_v2_write(data: &[u8]) -> bool {
    let field = |wanted| fields(data).find(|(number, _)| *number == wanted).map(|(_, content)| content);
    matches!(field(V2_METHOD), Some(b"PUT" | b"POST")) && field(V2_PATH).is_some_and(|path| path.starts_with(b"/1/"))
}
