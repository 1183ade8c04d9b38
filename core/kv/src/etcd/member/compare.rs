//! Compares the states of etcd's members, which can diverge without an alarm.
//!
//! Each voter publishes a digest of its state at its own commit index. Of two voters, the one with the greater index
//! looks up the other's revision in its history. So every pair is compared at the highest index that both have
//! committed, in one round of messages.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use quorate_core::{Value, probe};

use super::CommittedState;
use crate::auth::{AuthStatus, Role, User};
use crate::etcd::error::EtcdResult;
use crate::etcd::staging::StagedState;
use crate::mvcc::record::Record;
use crate::stats::each_value;
use crate::{compacted, each_lease, revision};

/// What a member publishes about its committed state.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
struct StateDigest {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    revision: u64,
    /// Of the keys at that revision.
    #[prost(fixed64, tag = "3")]
    keys: u64,
    /// Of the users and roles. They have no history, so they are compared only at equal indexes.
    #[prost(fixed32, tag = "4")]
    auth: u32,
    /// Likewise.
    #[prost(fixed32, tag = "5")]
    leases: u32,
}

/// How the other members compare with this one. Each item is a clause that names a member.
#[derive(Debug, Default)]
pub struct Comparison {
    /// The members whose states differ.
    pub differences: Vec<String>,
    /// The members that cannot be compared, or that differ in no way that matters.
    pub warnings: Vec<String>,
}

impl CommittedState {
    /// What the other members need for their [comparison](Self::compare).
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn digest(&self) -> EtcdResult<Bytes> {
        let state = self.replay.state();
        let revision = revision(state);
        let keys = hash_of_keys(state, revision);
        let index = self.replay.index();
        let digest = StateDigest { index, revision, keys, auth: hash_of_auth(state), leases: hash_of_leases(state) };
        state.check()?;
        Ok(digest.encode_to_vec().into())
    }

    /// Compares this state, whose digest is `own`, with the digests of other members by name.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn compare(&self, own: &Bytes, others: &BTreeMap<String, Bytes>) -> EtcdResult<Comparison> {
        let own = StateDigest::decode(own.clone()).unwrap_or_default();
        let state = self.replay.state();
        let mut hashes = BTreeMap::from([(own.revision, own.keys)]);
        let mut comparison = Comparison::default();
        for (name, digest) in others {
            let Some(other) = StateDigest::decode(digest.clone()).ok().filter(|other| other.revision > 0) else {
                comparison.warnings.push(format!("{name} runs an older version of Quorate"));
                continue;
            };
            let StateDigest { index, revision, .. } = other;
            let possible = self.replay.revisions_at(index);
            if !possible.contains(&revision) {
                let own = revision.clamp(*possible.start(), *possible.end());
                let difference = format!("at index {index}, {name} has revision {revision}, and this member {own}");
                comparison.differences.push(difference);
                continue;
            }
            if index > own.index {
                // That member makes the comparison.
                continue;
            }
            probe!("migration: a member is compared at an earlier revision", revision < own.revision);
            if revision < compacted(state) {
                comparison.warnings.push(format!("{name} is at revision {revision}, which this member has compacted"));
            } else if other.keys != *hashes.entry(revision).or_insert_with(|| hash_of_keys(state, revision)) {
                comparison.differences.push(format!("at revision {revision}, {name} has other keys or values"));
            } else if index == own.index && other.auth != own.auth {
                comparison.differences.push(format!("at index {index}, {name} has other users or roles"));
            } else if index == own.index && other.leases != own.leases {
                // The leases of keys are part of their hash. etcd 3.4 stores a new lease ahead of its index.
                comparison.warnings.push(format!("at index {index}, {name} has other leases, but the same keys"));
            }
        }
        state.check()?;
        Ok(comparison)
    }
}

/// A sum over the keys at a revision. Unlike etcd's `HashKV`, it does not depend on the compacted revision.
fn hash_of_keys(state: &StagedState, revision: u64) -> u64 {
    let mut sum = 0_u64;
    each_value(state, revision + 1, &mut |key, record, _| {
        let Record { create_revision, at, version, lease, value, .. } = record;
        if at.main <= revision {
            let numbers = [create_revision, at.main, version, lease.cast_unsigned(), crc_of(&value).into()];
            let hash = crc32c::crc32c_append(crc32c::crc32c(&key), numbers.map(u64::to_le_bytes).as_flattened());
            sum = sum.wrapping_add(hash.into());
        }
    });
    sum
}

/// The conversion has computed the CRCs of the values in the database.
fn crc_of(value: &Value) -> u32 {
    match value.parts() {
        (head, Some(tail)) if head.is_empty() => tail.crc(),
        _ => crc32c::crc32c(&value.read().unwrap_or_default()),
    }
}

/// Password hashes and the auth revision are left out: with etcd 3.4 they differ between healthy members.
fn hash_of_auth(state: &StagedState) -> u32 {
    let mut hash = u32::from(AuthStatus::read(state).is_required);
    for (name, User { roles, .. }) in User::all(state) {
        hash = crc32c::crc32c_append(hash, &name.encode_to_vec());
        hash = crc32c::crc32c_append(hash, &User { roles, ..User::default() }.encode_to_vec());
    }
    for (name, role) in Role::all(state) {
        hash = crc32c::crc32c_append(hash, &name.encode_to_vec());
        hash = crc32c::crc32c_append(hash, &role.encode_to_vec());
    }
    hash
}

fn hash_of_leases(state: &StagedState) -> u32 {
    let mut hash = 0;
    each_lease(state, 0, &mut |id| {
        hash = crc32c::crc32c_append(hash, &id.to_le_bytes());
        true
    });
    hash
}
