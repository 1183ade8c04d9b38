//! etcd's buckets and their records, as of etcd 3.4 to 3.7. Integers outside of protobuf are big-endian.

use bytes::{Buf, BufMut, Bytes};
use prost::Message;

use super::bolt::BoltReader;
use super::error::{EtcdResult, corrupt};
use crate::Revision;

/// Keys are alarms, as protobuf.
pub(super) const ALARM: &str = "alarm";
pub(super) const AUTH: &str = "auth";
/// A name, and a [`RoleProto`].
pub(super) const ROLES: &str = "authRoles";
/// A name, and a [`UserProto`].
pub(super) const USERS: &str = "authUsers";
/// A [`RevisionKey`], and a `KeyValue`. A key's last record is its state.
pub(super) const KEY: &str = "key";
/// An id, and a [`LeaseProto`].
pub(super) const LEASE: &str = "lease";
/// An id in hexadecimal, and a member as JSON.
pub(super) const MEMBERS: &str = "members";
pub(super) const META: &str = "meta";
/// See [`extras`](super::extras).
pub(super) const QUORATE: &str = "quorate";
/// All buckets, in name order.
pub(super) const BUCKETS: [&str; 11] =
    [ALARM, AUTH, ROLES, USERS, "cluster", KEY, LEASE, MEMBERS, "members_removed", META, QUORATE];

/// In [`AUTH`]: one byte.
pub(super) const AUTH_ENABLED: &str = "authEnabled";
/// In [`AUTH`]. It starts at 1.
pub(super) const AUTH_REVISION: &str = "authRevision";
/// In [`META`]: the index of the last applied entry.
pub(super) const CONSISTENT_INDEX: &str = "consistent_index";
/// In [`META`], from etcd 3.5 on: the term of that entry.
pub(super) const TERM: &str = "term";
/// In [`META`]: revision keys. etcd completes a scheduled compaction when it starts.
pub(super) const COMPACTIONS: [&str; 2] = ["finishedCompactRev", "scheduledCompactRev"];
/// In [`META`], from etcd 3.6 on: such as `3.6.0`.
pub(super) const STORAGE_VERSION: &str = "storageVersion";

/// The key of a record: `main u64 | '_' | sub u64 | 't' if it is a delete`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RevisionKey {
    pub(super) at: Revision,
    pub(super) is_delete: bool,
}

impl RevisionKey {
    pub(super) fn encode(self) -> Bytes {
        let mut key = Vec::with_capacity(18);
        key.put_u64(self.at.main);
        key.put_u8(b'_');
        key.put_u64(self.at.sub.into());
        key.extend(self.is_delete.then_some(b't'));
        key.into()
    }

    pub(super) fn decode(key: &[u8]) -> EtcdResult<Self> {
        let decode = |mut rest: &[u8]| {
            let main = rest.try_get_i64().ok()?;
            let separator = rest.try_get_u8().ok()?;
            let sub = rest.try_get_u64().ok()?;
            let at = Revision { main: main.try_into().ok()?, sub: sub.try_into().ok()? };
            (separator == b'_' && matches!(rest, [] | b"t")).then_some(Self { at, is_delete: !rest.is_empty() })
        };
        decode(key).ok_or_else(|| corrupt("a record has an invalid revision"))
    }
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct LeaseProto {
    #[prost(int64, tag = "1")]
    pub(super) id: i64,
    #[prost(int64, tag = "2")]
    pub(super) ttl_s: i64,
}

#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
pub(super) struct UserProto {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) name: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) password_hash: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub(super) roles: Vec<Bytes>,
    /// Whether the user has no password.
    #[prost(message, optional, tag = "4")]
    pub(super) options: Option<bool>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct RoleProto {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) name: Bytes,
    #[prost(message, repeated, tag = "2")]
    pub(super) permissions: Vec<crate::auth::Permission>,
}

/// The name of a user or a role. etcd accepts any bytes; one that is not UTF-8 is written as in `\xff`.
pub(super) fn name(stored: &[u8]) -> String {
    let mut name = String::new();
    for chunk in stored.utf8_chunks() {
        name.push_str(chunk.valid());
        name.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    name
}

/// Decodes a protobuf record. `what` names it in the error.
pub(super) fn decode<M: Message + Default>(what: &str, bytes: Bytes) -> EtcdResult<M> {
    M::decode(bytes).map_err(|error| corrupt(format_args!("{what} is corrupt: {error}")))
}

/// A number in a small bucket; 0 if it is missing.
pub(super) fn number(db: &BoltReader, bucket: &str, key: &str) -> EtcdResult<u64> {
    let Some(value) = db.get(bucket, key)? else { return Ok(0) };
    Ok(u64::from_be_bytes(value[..].try_into().map_err(|_| corrupt(format_args!("the record {key:?} is corrupt")))?))
}

/// The number of each top-level field of a protobuf message, and its content if it is length-delimited. Ends at the
/// first malformed field.
pub(super) fn fields(mut message: &[u8]) -> impl Iterator<Item = (u64, &[u8])> {
    std::iter::from_fn(move || {
        let tag = varint(&mut message)?;
        let len = match tag & 7 {
            0 => varint(&mut message).map(|_| 0)?,
            2 => varint(&mut message)?.try_into().ok()?,
            _ => return None,
        };
        Some((tag >> 3, message.split_off(..len)?))
    })
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let len = bytes.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    Some(bytes.split_off(..len)?.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}
