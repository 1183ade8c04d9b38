//! Reads a backup file. Its formats have no independent reader, so this one uses the store's own.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use model::api::cluster::{ClusterResponse, Contents};
use model::api::kv::KeyValue;
use model::call::Outcome;
use quorate_core::disk::File;
use quorate_core::snapshot::{BackupVerifier, Part, PartReader};
use quorate_kv::KvResult;
use quorate_kv::api::{self, RangeRequest};
use quorate_kv::auth::User;
use quorate_kv::etcd::{EtcdSnapshot, Revisions, Scratch, is_etcd_snapshot};

pub(super) fn read(file: &[u8]) -> Result<ClusterResponse, Outcome> {
    let unpacked = if is_etcd_snapshot(file) { convert(file) } else { unpack(file) };
    let (index, state) = unpacked.map_err(|error| Outcome::Unexpected(format!("an invalid backup: {error}")))?;
    let contents = contents(&state).map_err(|error| Outcome::Unexpected(format!("in a backup: {error}")))?;
    Ok(ClusterResponse::Backup { index, contents, file: file.into() })
}

/// What the model compares of the state machine's rows.
pub(in crate::workload) fn contents(state: &BTreeMap<Bytes, Bytes>) -> KvResult<Contents> {
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
    let kvs = quorate_kv::range(state, &all)?.kvs;
    let kv = |api::KeyValue { key, value, create_revision, mod_revision, version, lease }| KeyValue {
        key: (&key).into(),
        value: (&value).into(),
        create_revision,
        mod_revision,
        version,
        lease,
    };
    let lease = |id| Some((id, quorate_kv::lease(state, id)?.ttl_s));
    Ok(Contents {
        revision: quorate_kv::revision(state).cast_signed(),
        kvs: kvs.into_iter().map(kv).collect(),
        leases: quorate_kv::leases(state).into_iter().filter_map(lease).collect(),
        users: User::all(state).into_iter().map(|(name, user)| (name, user.roles.into_iter().collect())).collect(),
    })
}

/// The last log index in a backup, and the state machine's rows.
type Unpacked = Result<(u64, BTreeMap<Bytes, Bytes>), Box<dyn Error>>;

fn convert(file: &[u8]) -> Unpacked {
    let snapshot = EtcdSnapshot::open(Arc::new(ReceivedFile(file.to_vec())))?;
    let (state, summary) = snapshot.convert(Revisions::Keep, [0; 32], &Scratch::in_memory())?;
    let backup = state.into_backup().collect::<Result<Vec<_>, _>>()?.concat();
    Ok((summary.applied_index, unpack(&backup)?.1))
}

fn unpack(file: &[u8]) -> Unpacked {
    let mut verifier = BackupVerifier::default();
    let mut parts = PartReader::default();
    let mut state = BTreeMap::new();
    verifier.push_and_visit_pairs(file, |key, value| _ = state.insert(Bytes::copy_from_slice(key), value.clone()))?;
    verifier.finish()?;
    parts.push(file);
    let applied = if let Some(Part::Manifest(manifest)) = parts.next_part()? { manifest.applied } else { None };
    Ok((applied.map_or(0, |applied| applied.index), state))
}

/// A read-only file in memory.
#[derive(Debug)]
struct ReceivedFile(Vec<u8>);

impl File for ReceivedFile {
    fn read_once(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        io::Read::read(&mut self.0.get(offset as usize..).unwrap_or_default(), buf)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn write_at(&self, _: u64, _: &[u8]) -> io::Result<()> {
        self.sync()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        self.sync()
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        self.sync()
    }

    fn sync(&self) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
