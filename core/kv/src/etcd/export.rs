//! Writes a state as an etcd snapshot.
//!
//! Every value is in a key's record, or in the history row of the change that replaced it. Two scans list them, and
//! the list is sorted by revision, together with the entries of the other buckets.
//!
//! ```text
//! key     bucket u8 | its key; in the bucket `key`: main u64 | sub u32 | the client's key. Both are big-endian
//! value   INLINE | the value
//!         DELETE
//!         DESCRIBED | length u32 | the record, as `value_files.rs` describes it
//!         CURRENT   | length u32
//!         REPLACED  | length u32 | a history row's key
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Included, Unbounded};
use std::time::Duration;

use bytes::{Buf, Bytes};
use prost::Message as _;
use quorate_core::{LogId, NodeId, StateRef, Value, probe};

use super::bolt::{BoltLayout, BoltWriter};
use super::error::{EtcdResult, corrupt};
use super::extras;
use super::schema::{self, BUCKETS, LeaseProto, RevisionKey, RoleProto, UserProto};
use super::sha256::Sha256;
use super::staging::{ExternalSorter, MergedRuns, Scratch};
use super::value_files::ValueFiles;
use crate::api::KeyValue;
use crate::auth::{AuthStatus, Role, User};
use crate::mvcc::history::{self, HistoryEntry, Previous, change_row, revision_of};
use crate::mvcc::record::{Record, Revision};
use crate::mvcc::state::compacted;
use crate::mvcc::visible::Visible;
use crate::rows::RECORD;
use crate::tuning::ETCD_FILES;
use crate::{KeyRange, each_lease, last_compaction, lease};

const INLINE: u8 = 0;
const DELETE: u8 = 1;
const CURRENT: u8 = 2;
const REPLACED: u8 = 3;
const DESCRIBED: u8 = 4;

const HASH_BYTES: u64 = 32;

/// Writes the snapshot of one state in parts. Every call must get that same state.
pub struct SnapshotWriter {
    /// `None` after the last page.
    pass: Option<Pass>,
    /// `None` once it was written.
    hash: Option<Sha256>,
    files: ValueFiles,
    layout: BoltLayout,
    written_bytes: u64,
}

/// One pass over the sorted entries.
struct Pass {
    entries: MergedRuns,
    /// The entries of the current batch that are not written yet. The first may have failed before.
    batch: VecDeque<Entry>,
    bolt: BoltWriter,
    /// The open bucket, as an index into [`BUCKETS`].
    bucket: usize,
    /// The position after the last record. Imported keys share sub-revisions, so they are numbered again.
    next: Revision,
}

/// An entry whose value may still have to be read.
struct Entry {
    bucket: usize,
    key: Bytes,
    value: EntryValue,
}

enum EntryValue {
    Inline(Bytes),
    /// With its encoded length.
    Record {
        key: Bytes,
        len: usize,
        source: RecordSource,
    },
}

/// Where a record is found.
enum RecordSource {
    Described(Bytes),
    /// In its key's own row.
    Current,
    /// In the history row of this change.
    ReplacedAt(Revision),
}

/// Lists the entries of a snapshot.
struct EntryList {
    sorter: ExternalSorter,
    files: ValueFiles,
    /// The greatest revision in the bucket `key`.
    last_revision: u64,
    /// The first error. A scan cannot return it.
    result: EtcdResult<()>,
}

impl SnapshotWriter {
    /// Scans the keys and the history, but reads no value. `applied`, `time` and `members` describe the state.
    ///
    /// # Errors
    /// [`EtcdError::Scratch`](super::EtcdError::Scratch).
    pub fn new(
        state: &dyn StateRef,
        applied: LogId,
        time: Duration,
        members: BTreeMap<NodeId, String>,
        scratch: &Scratch,
    ) -> EtcdResult<Self> {
        let sorter = ExternalSorter::new(scratch);
        let mut list = EntryList { sorter, files: ValueFiles::default(), last_revision: 0, result: Ok(()) };
        let has_keys = list.add_keys(state);
        list.add_meta(state, applied);
        list.add_leases(state);
        list.add_auth(state);
        extras::export(state, time, members, has_keys, &mut |key, value| {
            list.add(schema::QUORATE, &[key], &[&[INLINE], value]);
            std::mem::replace(&mut list.result, Ok(()))
        })?;
        let sorted = list.sorter.finish()?;
        let mut measuring = Pass::new(sorted.merge()?, BoltWriter::measuring());
        while let Some(entry) = measuring.next_entry()? {
            let len = entry.value.len();
            measuring.push(entry, Bytes::new(), len);
        }
        let layout = measuring.finish();
        let pass = Some(Pass::new(sorted.merge()?, BoltWriter::new(layout)));
        Ok(Self { pass, hash: Some(Sha256::default()), files: list.files, layout, written_bytes: 0 })
    }

    /// The length of the whole snapshot.
    pub fn total_bytes(&self) -> u64 {
        self.layout.bytes() + HASH_BYTES
    }

    /// The next part; `None` after the last, which is the hash alone.
    ///
    /// # Errors
    /// A temporary file or the state cannot be read. The output is then incomplete. After an unreadable value, another
    /// call retries it.
    pub fn next_part(&mut self, state: &dyn StateRef) -> EtcdResult<Option<Bytes>> {
        let Some(pass) = &mut self.pass else {
            let hash = self.hash.take().filter(|_| self.written_bytes == self.layout.bytes());
            return Ok(hash.map(|hash| hash.finish().into()));
        };
        let mut has_more = true;
        while has_more && pass.bolt.ready_bytes() < ETCD_FILES.export_part_bytes.get() {
            has_more = pass.write_batch(state, &self.files)?;
        }
        if !has_more {
            assert_eq!(pass.finish(), self.layout, "both passes have the same entries and lengths");
        }
        let part = pass.bolt.take_output();
        if !has_more {
            self.pass = None;
        }
        self.written_bytes += part.len() as u64;
        if let Some(hash) = &mut self.hash {
            hash.update(&part);
        }
        Ok(Some(part))
    }
}

impl Pass {
    fn new(entries: MergedRuns, bolt: BoltWriter) -> Self {
        Self { entries, batch: VecDeque::new(), bolt, bucket: 0, next: Revision::default() }
    }

    fn next_entry(&mut self) -> EtcdResult<Option<Entry>> {
        let Some((mut key, mut value)) = self.entries.next_pair()? else { return Ok(None) };
        let bucket = usize::from(key.get_u8());
        let kind = value.get_u8();
        if BUCKETS[bucket] != schema::KEY {
            return Ok(Some(Entry { bucket, key, value: EntryValue::Inline(value) }));
        }
        let at = self.next.max(Revision { main: key.get_u64(), sub: 0 });
        key.advance(size_of::<u32>());
        self.next = at.next();
        let value = match kind {
            DESCRIBED | CURRENT | REPLACED => {
                let len = value.get_u32() as usize;
                let source = match kind {
                    DESCRIBED => RecordSource::Described(value),
                    _ => revision_of(&value).map_or(RecordSource::Current, RecordSource::ReplacedAt),
                };
                EntryValue::Record { key, len, source }
            }
            _ => EntryValue::Inline(KeyValue { key, ..KeyValue::default() }.encode_to_vec().into()),
        };
        Ok(Some(Entry { bucket, key: RevisionKey { at, is_delete: kind == DELETE }.encode(), value }))
    }

    /// Returns whether entries remain.
    fn write_batch(&mut self, state: &dyn StateRef, files: &ValueFiles) -> EtcdResult<bool> {
        let mut bytes = self.batch.iter().map(Entry::len).sum();
        while bytes < ETCD_FILES.export_part_bytes.get()
            && let Some(entry) = self.next_entry()?
        {
            bytes += entry.len();
            self.batch.push_back(entry);
        }
        let records: Vec<_> = self.batch.iter().map(|entry| entry.value.find(state, files)).collect();
        Value::prefetch(records.iter().flatten().map(|record| &record.value));
        for record in records {
            let entry = self.batch.pop_front().expect("each entry has its record");
            let value = match (&entry.value, record) {
                (EntryValue::Inline(value), _) => value.clone(),
                (EntryValue::Record { key, .. }, record) => {
                    record.map(|record| record.into_kv(key.clone()).encode_to_vec().into()).unwrap_or_default()
                }
            };
            let len = entry.value.len();
            if value.len() != len {
                self.batch.push_front(entry);
                return Err(corrupt("a value of the store cannot be read"));
            }
            self.push(entry, value, len);
        }
        Ok(ETCD_FILES.export_part_bytes.is_reached_by(bytes))
    }

    fn push(&mut self, entry: Entry, value: Bytes, len: usize) {
        self.close_buckets(entry.bucket);
        self.bolt.push(entry.key, value, len);
    }

    fn finish(&mut self) -> BoltLayout {
        self.close_buckets(BUCKETS.len());
        self.bolt.finish()
    }

    fn close_buckets(&mut self, end: usize) {
        for name in &BUCKETS[self.bucket..end] {
            self.bolt.close_bucket(name);
        }
        self.bucket = end;
    }
}

impl Entry {
    fn len(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

impl EntryValue {
    fn len(&self) -> usize {
        match self {
            Self::Inline(value) => value.len(),
            Self::Record { len, .. } => *len,
        }
    }

    fn find(&self, state: &dyn StateRef, files: &ValueFiles) -> Option<Record> {
        let Self::Record { key, source, .. } = self else { return None };
        match source {
            RecordSource::Described(described) => files.record(key, described),
            RecordSource::Current => history::stored_record(state, key),
            RecordSource::ReplacedAt(at) => match history::replaced_at(state, *at) {
                Previous::Record(record) => Some(record),
                _ => None,
            },
        }
    }
}

impl EntryList {
    /// Returns whether there was no error so far.
    fn add(&mut self, bucket: &str, key: &[&[u8]], value: &[&[u8]]) -> bool {
        let bucket = BUCKETS.iter().position(|name| *name == bucket).expect("every bucket is listed") as u8;
        if self.result.is_ok() {
            self.result = self.sorter.push(&[&[&[bucket][..]], key].concat(), value);
        }
        self.result.is_ok()
    }

    fn add_inline(&mut self, bucket: &str, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> bool {
        self.add(bucket, &[key.as_ref()], &[&[INLINE], value.as_ref()])
    }

    fn add_change(&mut self, at: Revision, key: &[u8], value: &[&[u8]]) -> bool {
        self.last_revision = self.last_revision.max(at.main);
        self.add(schema::KEY, &[&at.main.to_be_bytes(), &at.sub.to_be_bytes(), key], value)
    }

    fn add_record(&mut self, key: &Bytes, record: Record, history_row: &[u8]) -> bool {
        let at = record.at;
        let value_len = record.value.len();
        let value_bytes = if value_len == 0 { 0 } else { 1 + prost::length_delimiter_len(value_len) + value_len };
        let described = self.files.describe(&record);
        let len = record.without_value().into_kv(key.clone()).encoded_len() + value_bytes;
        let (kind, source) = match &described {
            Some(described) => (DESCRIBED, &described[..]),
            None if history_row.is_empty() => (CURRENT, history_row),
            None => (REPLACED, history_row),
        };
        self.add_change(at, key, &[&[kind], &(len as u32).to_be_bytes(), source])
    }

    /// Adds what etcd would keep after the same compaction. Returns whether any key is live.
    fn add_keys(&mut self, state: &dyn StateRef) -> bool {
        let mut has_keys = false;
        let revision = crate::revision(state);
        let compacted = compacted(state, revision);
        let visible = Visible::now(state);
        KeyRange::From(Bytes::new()).scan(state, RECORD, &mut |row, record| {
            let (key, Some(record)) = (row.slice(1..), Record::decode(record)) else { return true };
            let deleted = visible.deleted_at(&key, &record);
            has_keys |= deleted.is_none();
            if let Some(main) = deleted.filter(|deleted| *deleted >= compacted) {
                // The delete is not swept yet, so it has no history row.
                probe!("etcd snapshot: it includes a delete that is not swept yet");
                self.add_change(Revision { main, sub: u32::MAX }, &key, &[&[DELETE]]);
            }
            deleted.is_some_and(|deleted| deleted <= compacted) || self.add_record(&key, record, &[])
        });
        state.range_values(
            Included(&change_row(Revision { main: compacted, sub: 0 })),
            Unbounded,
            &mut |row, entry| {
                let Some((at, entry)) = revision_of(row).zip(HistoryEntry::decode(entry)) else { return true };
                if entry.deletes {
                    self.add_change(at, &entry.key, &[&[DELETE]]);
                }
                match entry.before {
                    Previous::Record(record) if at.main > compacted => self.add_record(&entry.key, record, row),
                    _ => self.result.is_ok(),
                }
            },
        );
        // etcdutl takes the revision from the last record. It writes such an empty one itself to bump the revision.
        if self.last_revision < revision && revision > 1 {
            self.add_change(Revision { main: revision, sub: 0 }, &[], &[&[INLINE]]);
        }
        has_keys
    }

    /// With a term and without a storage version, etcd takes the schema to be that of 3.5, which 3.4 can read, too.
    fn add_meta(&mut self, state: &dyn StateRef, applied: LogId) {
        self.add_inline(schema::META, schema::CONSISTENT_INDEX, applied.index.to_be_bytes());
        self.add_inline(schema::META, schema::TERM, applied.term.max(1).to_be_bytes());
        if let Ok(main) = u64::try_from(last_compaction(state)) {
            let revision = RevisionKey { at: Revision { main, sub: 0 }, is_delete: false }.encode();
            for name in schema::COMPACTIONS {
                self.add_inline(schema::META, name, &revision);
            }
        }
    }

    /// Without checkpoints etcd would never reset a remaining TTL, so none is written.
    fn add_leases(&mut self, state: &dyn StateRef) {
        each_lease(state, 0, &mut |id| {
            let lease = LeaseProto { id, ttl_s: lease(state, id).map_or(0, |lease| lease.ttl_s) };
            self.add_inline(schema::LEASE, id.to_be_bytes(), lease.encode_to_vec())
        });
    }

    fn add_auth(&mut self, state: &dyn StateRef) {
        let AuthStatus { is_required, revision } = AuthStatus::read(state);
        self.add_inline(schema::AUTH, schema::AUTH_ENABLED, [u8::from(is_required)]);
        self.add_inline(schema::AUTH, schema::AUTH_REVISION, (revision + 1).to_be_bytes());
        for (name, User { roles, password_hash, .. }) in User::all(state) {
            let user = UserProto {
                name: name.into(),
                options: Some(password_hash.is_empty()),
                password_hash: password_hash.into(),
                roles: roles.into_iter().map(Bytes::from).collect(),
            };
            self.add_inline(schema::USERS, &user.name, user.encode_to_vec());
        }
        for (name, Role { permissions }) in Role::all(state) {
            let role = RoleProto { name: name.into(), permissions };
            self.add_inline(schema::ROLES, &role.name, role.encode_to_vec());
        }
    }
}
