//! Reads a backup file. Its format has no independent reader, so this one uses the store's own.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::api::cluster::{ClusterResponse, Contents};
use model::api::kv::KeyValue;
use model::call::Outcome;
use quorate_core::snapshot::{BackupVerifier, Part, PartReader, SnapshotError};
use quorate_kv::api::{self, RangeRequest};
use quorate_kv::auth::User;

pub(super) fn read(file: &[u8]) -> Result<ClusterResponse, Outcome> {
    let (index, state) = unpack(file).map_err(|error| Outcome::Unexpected(format!("an invalid backup: {error}")))?;
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
    let kvs =
        quorate_kv::range(&state, &all).map_err(|error| Outcome::Unexpected(format!("in a backup: {error}")))?.kvs;
    let kv = |api::KeyValue { key, value, create_revision, mod_revision, version, lease }| KeyValue {
        key: (&key).into(),
        value: (&value).into(),
        create_revision,
        mod_revision,
        version,
        lease,
    };
    let lease = |id| Some((id, quorate_kv::lease(&state, id)?.ttl_s));
    let contents = Contents {
        revision: quorate_kv::revision(&state).cast_signed(),
        kvs: kvs.into_iter().map(kv).collect(),
        leases: quorate_kv::leases(&state).into_iter().filter_map(lease).collect(),
        users: User::all(&state).into_iter().map(|(name, user)| (name, user.roles.into_iter().collect())).collect(),
    };
    Ok(ClusterResponse::Backup { index, contents, file: file.into() })
}

/// The last log index in a backup, and the state machine's rows.
fn unpack(file: &[u8]) -> Result<(u64, BTreeMap<Bytes, Bytes>), SnapshotError> {
    let (mut verifier, mut parts, mut state) = (BackupVerifier::default(), PartReader::default(), BTreeMap::new());
    verifier.push_and_visit_pairs(file, |key, value| _ = state.insert(Bytes::copy_from_slice(key), value.clone()))?;
    verifier.finish()?;
    parts.push(file);
    let applied = if let Some(Part::Manifest(manifest)) = parts.next_part()? { manifest.applied } else { None };
    Ok((applied.map_or(0, |applied| applied.index), state))
}
