//! Converts etcd's database into the rows of a state.
//!
//! etcd stores each change with its new value, in revision order. This store keeps the current record of each key, and
//! for each change what it [replaced](crate::mvcc::history). So the changes are sorted by key and replayed per key.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{Buf, Bytes};
use quorate_core::{StateMut, probe};
use sha2::{Digest, Sha256};

use super::bolt::{BoltEntry, BoltReader};
use super::error::{EtcdError, EtcdResult, corrupt};
use super::extras::{self, Header};
use super::member_record::stored_members;
use super::schema::{self, LeaseProto, RevisionKey, RoleProto, UserProto};
use super::staging::{Extent, ExternalSorter, Scratch, StagedState, StateBuilder};
use crate::api::KeyValue;
use crate::auth::{Access, AuthStatus, Permission, Role, User};
use crate::import::Import;
use crate::mvcc::history::{HistoryEntry, Previous, TOMBSTONE, change_row};
use crate::mvcc::record::{Record, Revision, SkipLinks, Tombstone};
use crate::mvcc::state::{self, HistoryState};
use crate::rows::{RECORD, RevisionCounter, attached_row, row};
use crate::{KEY_BYTES_MAX, NotImported, V6_ETCD_MIGRATION, lease, stats};

/// The field of a `KeyValue` that has the value.
const VALUE_FIELD: u64 = 5;
/// etcd's default limit on a request.
const REQUEST_BYTES_MAX: usize = 1536 << 10;
/// The cluster that a converted state belongs to until it is restored: a snapshot has no cluster id.
pub(super) const UNKNOWN_CLUSTER: u64 = 1;
/// The newest schema that is known.
const STORAGE_VERSION_MAX: (u32, u32) = (3, 7);

/// What happens to the revisions of a store that moves to a new cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Revisions {
    /// The revision [jumps](crate::SKIPPED_BY_NEW_CLUSTER), and the history is dropped. So every client reads again.
    Jump,
    /// The revision and the history continue. This is safe only if no client has seen a later revision.
    Keep,
}

/// What a conversion found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The revision of the store.
    pub revision: u64,
    /// The index of the last log entry that the database includes.
    pub applied_index: u64,
    /// The number of live keys.
    pub keys: u64,
    /// The keys whose values are too large for a request under the default limit.
    pub large_keys: u64,
    /// The number of changes in the history, even if it is dropped.
    pub changes: u64,
    /// The number of leases.
    pub leases: u64,
    /// The number of users.
    pub users: u64,
    /// The users whose passwords were set in Quorate, so that etcd cannot verify them.
    pub argon2_users: Vec<String>,
    /// The users and roles whose names are not UTF-8, by their new names.
    pub renamed: Vec<String>,
    /// The number of roles.
    pub roles: u64,
    /// Whether authentication is enabled.
    pub is_auth_enabled: bool,
    /// The names of the members.
    pub members: Vec<String>,
}

impl Summary {
    /// A warning if users or roles have new names.
    pub fn renaming(&self) -> Option<String> {
        (!self.renamed.is_empty()).then(|| renaming(&self.renamed))
    }

    /// Counts a live key whose name and value have `bytes` together.
    pub fn count_key(&mut self, bytes: usize) {
        self.keys += 1;
        self.large_keys += u64::from(bytes > REQUEST_BYTES_MAX);
    }

    /// The name of a stored user or role. It is recorded if it has changed.
    fn name(&mut self, stored: &[u8]) -> String {
        let name = schema::name(stored);
        if name.as_bytes() != stored {
            self.renamed.push(name.clone());
        }
        name
    }
}

/// A conversion in progress.
pub(super) struct Conversion<'a> {
    db: &'a BoltReader,
    rows: StateBuilder,
    summary: Summary,
    /// Changes from this revision on get a history row.
    history_from: u64,
    /// See [`RevisionCounter::written`].
    history_bytes: u64,
}

/// The state of one key after its changes so far.
struct KeyState {
    key: Bytes,
    /// A record's value is in `value`.
    last: Previous,
    value: Extent,
}

impl<'a> Conversion<'a> {
    pub(super) fn run(
        db: &'a BoltReader,
        revisions: Revisions,
        secret: [u8; 32],
        scratch: &Scratch,
    ) -> EtcdResult<(StagedState, Summary)> {
        storage_version(db)?;
        let compacted = compacted(db)?;
        let auth = auth_status(db)?;
        let summary = Summary {
            revision: compacted.unwrap_or(0).max(1),
            applied_index: schema::number(db, schema::META, schema::CONSISTENT_INDEX)?,
            is_auth_enabled: auth.is_required,
            members: stored_members(db)?.into_values().map(|member| member.name).collect(),
            ..Summary::default()
        };
        let history_from = if revisions == Revisions::Keep { compacted.unwrap_or(0) } else { u64::MAX };
        let rows = StateBuilder::over(db.file().clone(), scratch);
        let mut conversion = Self { db, rows, summary, history_from, history_bytes: 0 };
        conversion.add_keys(compacted.unwrap_or(0), scratch)?;
        conversion.add_users(auth, secret)?;
        conversion.add_roles()?;
        let header = Header::read(db, conversion.summary.revision, auth)?;
        if let Some(header) = &header {
            extras::import(db, &mut conversion.rows)?;
            conversion.summary.members.clone_from(&header.members);
        }
        let header = header.unwrap_or_default();
        conversion.add_leases(header.time())?;

        let Self { rows, summary, history_bytes, .. } = conversion;
        Import::new(UNKNOWN_CLUSTER, summary.revision.cast_signed())?;
        let mut staged = rows.finish()?;
        staged.time = header.time();
        RevisionCounter { revision: summary.revision, written: history_bytes, ..Default::default() }.write(&mut staged);
        let history = HistoryState::at(history_from.clamp(1, summary.revision));
        history.write(&mut staged);
        match revisions {
            Revisions::Jump => state::bind(&mut staged, UNKNOWN_CLUSTER),
            Revisions::Keep => {
                state::bind_to_next_cluster(&mut staged);
                // etcd serves a watch from its compacted revision, even after `--bump-revision`.
                state::mark_complete(&mut staged, history.compacted);
            }
        }
        if let Some(early @ ..=1) = compacted {
            state::compact_early(&mut staged, early.cast_signed());
        }
        if auth != AuthStatus::default() {
            auth.write(&mut staged);
        }
        if let Some(settings) = header.settings()? {
            stats::set_limits(&mut staged, V6_ETCD_MIGRATION, history, settings);
        }
        staged.check().map(|()| (staged, summary))
    }

    fn add_keys(&mut self, compacted: u64, scratch: &Scratch) -> EtcdResult<()> {
        let mut changes = ExternalSorter::new(scratch);
        let summary = &mut self.summary;
        self.db.each(schema::KEY, &mut |entry| {
            let RevisionKey { at, is_delete } = RevisionKey::decode(&entry.key)?;
            summary.revision = summary.revision.max(at.main);
            let (kv, value) = key_value(&entry)?;
            // `etcdutl snapshot restore --bump-revision` leaves a record without a key.
            if kv.key.is_empty() {
                return Ok(());
            }
            summary.changes += u64::from(at.main >= compacted);
            let record = if is_delete { Bytes::new() } else { record(&kv, at)?.encode().into_parts().0 };
            changes.push(&[&kv.key], &[&value.encode(), &at.main.to_le_bytes(), &at.sub.to_le_bytes(), &record])
        })?;
        let mut changes = changes.finish()?.merge()?;
        let mut current = None::<KeyState>;
        while let Some((key, mut change)) = changes.next_pair()? {
            if let Some(done) = current.take_if(|current| current.key != key) {
                self.add_key(done)?;
            }
            let known = current.get_or_insert(KeyState { key, last: Previous::Nothing, value: Extent::default() });
            let value = Extent::take(&mut change);
            let at = Revision { main: change.get_u64_le(), sub: change.get_u32_le() };
            self.add_change(known, at, Record::decode(change.into()), value)?;
        }
        current.map_or(Ok(()), |done| self.add_key(done))
    }

    /// Applies a put or, without a record, a delete.
    fn add_change(&mut self, key: &mut KeyState, at: Revision, put: Option<Record>, value: Extent) -> EtcdResult<()> {
        let replaced = std::mem::replace(&mut key.value, value);
        if at.main < self.history_from {
            key.last = put.map_or(Previous::Nothing, Previous::Record);
            return Ok(());
        }
        let before = match (&key.last, &put) {
            (Previous::Record(_), _) | (_, Some(_)) => key.last.clone(),
            // The compaction has removed the deleted record. No reader sees it.
            (Previous::Nothing, None) if at.main == self.history_from => {
                probe!("etcd snapshot: its compacted revision is a delete");
                Previous::Record(compacted_record())
            }
            (_, None) => return Ok(()),
        };
        let links = match &before {
            Previous::Record(Record { at, links, .. }) | Previous::Deleted(Tombstone { at, links }) => links.next(*at),
            Previous::Nothing | Previous::Dropped => SkipLinks::short(put.as_ref().map_or(1, |put| put.version)),
        };
        let replaced = if matches!(key.last, Previous::Record(_)) { replaced } else { Extent::default() };
        let row = change_row(at);
        let entry = HistoryEntry { key: key.key.clone(), deletes: put.is_none(), before };
        let head = entry.encode().into_parts().0;
        key.last =
            put.map_or(Previous::Deleted(Tombstone { at, links }), |put| Previous::Record(Record { links, ..put }));
        self.history_bytes += (row.len() + head.len()) as u64 + u64::from(replaced.len);
        check_length(&key.key)?;
        self.rows.push(&row, &head, replaced)
    }

    /// Adds the rows of a key's final state.
    fn add_key(&mut self, KeyState { key, last, value }: KeyState) -> EtcdResult<()> {
        match last {
            Previous::Nothing | Previous::Dropped => Ok(()),
            Previous::Deleted(deleted) => self.rows.push(&row(TOMBSTONE, &key), &deleted.encode(), Extent::default()),
            Previous::Record(record) => {
                check_length(&key)?;
                self.summary.count_key(key.len() + value.len as usize);
                if record.lease != 0 {
                    self.rows.push(&attached_row(record.lease, &key), &[], Extent::default())?;
                }
                self.rows.push(&row(RECORD, &key), &record.encode().into_parts().0, value)
            }
        }
    }

    /// A lease has its full TTL again. A checkpoint of its remaining TTL may predate a renewal.
    fn add_leases(&mut self, now: Duration) -> EtcdResult<()> {
        self.db.each(schema::LEASE, &mut |entry| {
            let LeaseProto { id, ttl_s } = schema::decode("a lease", entry.value)?;
            if id == 0 || ttl_s > crate::TTL_S_MAX || entry.key[..] != id.to_be_bytes() {
                return Err(NotImported::Lease(id).into());
            }
            let ttl_s = ttl_s.max(crate::TTL_S_MIN);
            let expires = now + Duration::from_secs(ttl_s.unsigned_abs());
            let mut rows = BTreeMap::new();
            lease::write(&mut rows, id, lease::Lease { ttl_s, expires }, Some(expires));
            rows.put(lease::deadline_row(expires, id), Bytes::new());
            self.summary.leases += 1;
            self.rows.extend(rows)
        })
    }

    fn add_users(&mut self, auth: AuthStatus, secret: [u8; 32]) -> EtcdResult<()> {
        self.db.each(schema::USERS, &mut |entry| {
            let UserProto { name, password_hash, roles, options } = schema::decode("a user", entry.value)?;
            let name = self.summary.name(&name);
            let password_hash = String::from_utf8_lossy(&password_hash).into_owned();
            let mut roles: Vec<_> = roles.iter().map(|role| schema::name(role)).collect();
            roles.sort();
            roles.dedup();
            let user = User {
                roles,
                password_hash: if options == Some(true) { String::new() } else { password_hash },
                password_revision: auth.revision,
                secret: Sha256::new().chain_update(secret).chain_update(&name).finalize().to_vec().into(),
                secret_revision: auth.revision,
            };
            if user.password_hash.starts_with("$argon2") {
                self.summary.argon2_users.push(name.clone());
            }
            let mut rows = BTreeMap::new();
            user.write(&mut rows, &name);
            self.summary.users += 1;
            self.rows.extend(rows)
        })
    }

    fn add_roles(&mut self) -> EtcdResult<()> {
        self.db.each(schema::ROLES, &mut |entry| {
            let RoleProto { name, mut permissions } = schema::decode("a role", entry.value)?;
            let name = self.summary.name(&name);
            // Older versions of etcd accept an invalid permission, such as one with an empty key. It grants nothing.
            permissions.retain(Permission::is_valid);
            permissions.sort_by(|one, other| (&one.key, &one.range_end).cmp(&(&other.key, &other.range_end)));
            // etcd can have several permissions for one range, and grants their union.
            permissions.dedup_by(|next, kept| {
                let is_same_range = (&next.key, &next.range_end) == (&kept.key, &kept.range_end);
                if is_same_range && next.access != kept.access {
                    kept.set_access(Access::ReadWrite);
                }
                is_same_range
            });
            let mut rows = BTreeMap::new();
            Role { permissions }.write(&mut rows, &name);
            self.summary.roles += 1;
            self.rows.extend(rows)
        })
    }
}

/// The warning about users and roles with these new names.
pub(super) fn renaming(names: &[String]) -> String {
    format!(
        "some names of users or roles are not UTF-8, and their clients must use these names instead: {}",
        names.join(", ")
    )
}

/// The minor release whose schema the database has. `None` before etcd 3.6, which did not record it.
pub(super) fn storage_version(db: &BoltReader) -> EtcdResult<Option<(u32, u32)>> {
    if !db.has_bucket(schema::KEY) || !db.has_bucket(schema::META) {
        return Err(corrupt("it is a bbolt database, but not etcd's: it lacks the buckets \"key\" and \"meta\""));
    }
    let Some(version) = db.get(schema::META, schema::STORAGE_VERSION)? else { return Ok(None) };
    let version = String::from_utf8_lossy(&version);
    let mut parts = version.split('.').map(|part| part.parse().ok());
    let known = parts.next().flatten().zip(parts.next().flatten()).filter(|version| *version <= STORAGE_VERSION_MAX);
    if known.is_some() {
        return Ok(known);
    }
    Err(EtcdError::Unsupported(format!(
        "the database has the storage version {version:?}, and this binary reads up to 3.7; use a newer binary"
    )))
}

/// `None` if the store was never compacted.
fn compacted(db: &BoltReader) -> EtcdResult<Option<u64>> {
    schema::COMPACTIONS.into_iter().try_fold(None, |latest, name| {
        let revision = db.get(schema::META, name)?.map(|key| RevisionKey::decode(&key)).transpose()?;
        Ok(latest.max(revision.map(|revision| revision.at.main)))
    })
}

/// etcd's auth revision starts at 1, and this store's at 0.
pub(super) fn auth_status(db: &BoltReader) -> EtcdResult<AuthStatus> {
    let is_required = match db.get(schema::AUTH, schema::AUTH_ENABLED)?.as_deref() {
        None | Some([0]) => false,
        Some([1]) => true,
        Some(_) => return Err(corrupt("the record of whether authentication is enabled is corrupt")),
    };
    let revision = schema::number(db, schema::AUTH, schema::AUTH_REVISION)?.min(i64::MAX as u64);
    Ok(AuthStatus { is_required, revision: revision.saturating_sub(1) })
}

/// Decodes a record of the bucket `key`, and locates its value in the file.
fn key_value(entry: &BoltEntry) -> EtcdResult<(KeyValue, Extent)> {
    let kv: KeyValue = schema::decode("a key's record", entry.value.clone())?;
    let value = schema::fields(&entry.value).filter(|(field, _)| *field == VALUE_FIELD).last();
    let extent = value.map_or(Extent::default(), |(_, value)| Extent {
        offset: entry.offset + (value.as_ptr().addr() - entry.value.as_ptr().addr()) as u64,
        len: value.len() as u32,
        crc: crc32c::crc32c(value),
    });
    if extent.len as usize == kv.value.len() { Ok((kv, extent)) } else { Err(corrupt("a key's record is corrupt")) }
}

/// A put's record, without its value.
fn record(kv: &KeyValue, at: Revision) -> EtcdResult<Record> {
    if kv.version < 1
        || kv.mod_revision.cast_unsigned() != at.main
        || !(1..=kv.mod_revision).contains(&kv.create_revision)
    {
        return Err(NotImported::KeyRevisions(kv.key.clone()).into());
    }
    let version = kv.version.unsigned_abs();
    Ok(Record {
        create_revision: kv.create_revision.unsigned_abs(),
        at,
        version,
        lease: kv.lease,
        links: SkipLinks::short(version),
        ..compacted_record()
    })
}

fn compacted_record() -> Record {
    Record {
        create_revision: 0,
        at: Revision::default(),
        version: 1,
        lease: 0,
        is_json: false,
        links: SkipLinks::FIRST,
        value: Default::default(),
    }
}

pub(super) fn check_length(key: &Bytes) -> EtcdResult<()> {
    if key.len() <= KEY_BYTES_MAX { Ok(()) } else { Err(NotImported::KeyLength(key.clone()).into()) }
}
