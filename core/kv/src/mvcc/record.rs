//! The stored formats of a key's record and of a deleted key's tombstone.
//!
//! ```text
//! record     create_revision u64 | mod_revision u64 | version, 7 bytes | flags u8 | flagged parts | value
//! tombstone  revision u64 | sub u32 | links
//! links      changes u64 | levels u8 | for each level: revision u64 | sub u32
//! ```
//!
//! All integers are little-endian. A JSON document that is alone in its revision, without a lease and with a short
//! history, has no flags, so its record is the same as under machine version 0.

use bytes::{BufMut, Bytes};
use quorate_core::{Value, probe};

use crate::api::KeyValue;
use crate::tuning::APPLY;

/// A lease follows: i64.
const LEASE: u8 = 1;
/// The value is any bytes; without this flag it is a JSON document.
const BYTES: u8 = 2;
/// The sub-revision follows: u32. Without this flag it is 0.
const SUB: u8 = 4;
/// The skip links follow.
const LINKS: u8 = 8;

/// The position of the flags in the third word of a record.
const FLAGS_SHIFT: u32 = 56;
const VERSION_MAX: u64 = (1 << FLAGS_SHIFT) - 1;
/// An encoded [`Revision`].
const REVISION_BYTES: usize = size_of::<u64>() + size_of::<u32>();

/// The position of a change in the history, as in etcd's MVCC: a main revision and a sub-revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Revision {
    /// The store's revision.
    pub main: u64,
    /// The index of the change within that revision.
    pub sub: u32,
}

impl Revision {
    /// The next possible position.
    #[must_use]
    pub fn next(self) -> Self {
        match self.sub.checked_add(1) {
            Some(sub) => Self { sub, ..self },
            None => Self { main: self.main + 1, sub: 0 },
        }
    }
}

/// Links to the latest earlier changes of a key whose numbers are multiples of 16, 256 and 4,096: the powers of
/// `APPLY.skip_link_changes`. As in a skip list, they find an old value in few steps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SkipLinks {
    /// How many changes the key has had, deletions included.
    pub(crate) changes: u64,
    back: [Option<Revision>; 3],
}

impl SkipLinks {
    /// The links of a key's first change.
    pub(crate) const FIRST: Self = Self::short(1);

    /// A change count without links.
    pub(crate) const fn short(changes: u64) -> Self {
        Self { changes, back: [None; 3] }
    }

    /// The links of the change that follows the one at `at`.
    pub(crate) fn next(mut self, at: Revision) -> Self {
        let distance = APPLY.skip_link_changes.get();
        APPLY.skip_link_changes.record(self.changes >= distance);
        for (level, back) in (1..).zip(&mut self.back) {
            if self.changes.is_multiple_of(distance.pow(level)) {
                probe!("history: a change gets a skip link of the highest level", level == 3);
                *back = Some(at);
            }
        }
        self.changes += 1;
        self
    }

    /// The oldest linked change that is later than this revision.
    pub(crate) fn back_to(&self, revision: u64) -> Option<Revision> {
        self.back.iter().rev().flatten().find(|link| link.main > revision).copied()
    }

    fn levels(&self) -> usize {
        self.back.iter().take_while(|back| back.is_some()).count()
    }

    fn encoded_len(&self) -> usize {
        size_of::<u64>() + 1 + self.levels() * REVISION_BYTES
    }

    fn encode(&self, to: &mut Vec<u8>) {
        let levels = self.levels();
        to.put_u64_le(self.changes);
        to.put_u8(levels as u8);
        for link in self.back.iter().take(levels).flatten() {
            to.put_u64_le(link.main);
            to.put_u32_le(link.sub);
        }
    }

    fn decode(from: &mut Value) -> Option<Self> {
        let mut links = Self { changes: u64::from_le_bytes(from.take()?), back: [None; 3] };
        let [levels] = from.take()?;
        for back in links.back.get_mut(..levels.into())? {
            *back = Some(decode_revision(from)?);
        }
        Some(links)
    }
}

fn decode_revision(from: &mut Value) -> Option<Revision> {
    Some(Revision { main: u64::from_le_bytes(from.take()?), sub: u32::from_le_bytes(from.take()?) })
}

/// The stored value and metadata of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) create_revision: u64,
    /// The change that wrote the record.
    pub(crate) at: Revision,
    pub(crate) version: u64,
    /// 0 for no lease.
    pub(crate) lease: i64,
    /// Whether the value was validated as a JSON document.
    pub(crate) is_json: bool,
    pub(crate) links: SkipLinks,
    pub(crate) value: Value,
}

impl Record {
    pub(crate) fn encode(&self) -> Value {
        self.value.prefixed_with(self.header_len(), |header| self.append_header(header))
    }

    /// The links are omitted if they are empty and their count equals the version.
    fn has_links(&self) -> bool {
        self.links != SkipLinks::short(self.version)
    }

    pub(crate) fn header_len(&self) -> usize {
        let lease = if self.lease != 0 { size_of::<i64>() } else { 0 };
        let sub = if self.at.sub != 0 { size_of::<u32>() } else { 0 };
        let links = if self.has_links() { self.links.encoded_len() } else { 0 };
        3 * size_of::<u64>() + lease + sub + links
    }

    pub(crate) fn append_header(&self, bytes: &mut Vec<u8>) {
        let has_links = self.has_links();
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        let flags = flag(self.lease != 0, LEASE)
            | flag(!self.is_json, BYTES)
            | flag(self.at.sub != 0, SUB)
            | flag(has_links, LINKS);
        bytes.put_u64_le(self.create_revision);
        bytes.put_u64_le(self.at.main);
        bytes.put_u64_le(self.version.min(VERSION_MAX) | u64::from(flags) << FLAGS_SHIFT);
        if self.lease != 0 {
            bytes.put_i64_le(self.lease);
        }
        if self.at.sub != 0 {
            bytes.put_u32_le(self.at.sub);
        }
        if has_links {
            self.links.encode(bytes);
        }
    }

    /// `None` if the bytes are not a record that this binary knows.
    pub(crate) fn decode(mut bytes: Value) -> Option<Self> {
        let mut word = || bytes.take().map(u64::from_le_bytes);
        let create_revision = word()?;
        let revision = word()?;
        let third = word()?;
        let version = third & VERSION_MAX;
        let flags = (third >> FLAGS_SHIFT) as u8;
        if flags & !(LEASE | BYTES | SUB | LINKS) != 0 {
            return None;
        }
        let lease = if flags & LEASE != 0 { i64::from_le_bytes(bytes.take()?) } else { 0 };
        let sub = if flags & SUB != 0 { u32::from_le_bytes(bytes.take()?) } else { 0 };
        let links = match flags & LINKS {
            0 => SkipLinks::short(version),
            _ => SkipLinks::decode(&mut bytes)?,
        };
        Some(Self {
            create_revision,
            at: Revision { main: revision, sub },
            version,
            lease,
            is_json: flags & BYTES == 0,
            links,
            value: bytes,
        })
    }

    /// Reads the value. After a disk error, the node discards whatever was computed from the result.
    pub(crate) fn read_value(&self) -> Bytes {
        self.value.read().unwrap_or_default()
    }

    pub(crate) fn without_value(self) -> Self {
        Self { value: Value::default(), ..self }
    }

    /// Converts the record for a response. This reads the value.
    pub(crate) fn into_kv(self, key: Bytes) -> KeyValue {
        KeyValue {
            key,
            create_revision: self.create_revision.cast_signed(),
            mod_revision: self.at.main.cast_signed(),
            version: self.version.cast_signed(),
            value: self.read_value(),
            lease: self.lease,
        }
    }
}

/// A deleted key, until compaction removes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tombstone {
    pub(crate) at: Revision,
    pub(crate) links: SkipLinks,
}

impl Tombstone {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(self.encoded_len());
        self.append_to(&mut bytes);
        bytes.into()
    }

    pub(crate) fn encoded_len(&self) -> usize {
        REVISION_BYTES + self.links.encoded_len()
    }

    pub(crate) fn append_to(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64_le(self.at.main);
        bytes.put_u32_le(self.at.sub);
        self.links.encode(bytes);
    }

    /// `None` if the bytes are not a tombstone.
    pub(crate) fn decode(mut bytes: Value) -> Option<Self> {
        Some(Self { at: decode_revision(&mut bytes)?, links: SkipLinks::decode(&mut bytes)? })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn position() -> impl Strategy<Value = Revision> {
        (any::<u64>(), any::<u32>()).prop_map(|(revision, sub)| Revision { main: revision, sub })
    }

    fn links() -> impl Strategy<Value = SkipLinks> {
        (any::<u64>(), prop::collection::vec(position(), 0..4)).prop_map(|(changes, back)| {
            let mut back = back.into_iter();
            SkipLinks { changes, back: [back.next(), back.next(), back.next()] }
        })
    }

    proptest! {
        #[test]
        fn records_and_tombstones_round_trip(
            (create_revision, at, version) in (any::<u64>(), position(), 0..=VERSION_MAX),
            (lease, is_json, links) in (any::<i64>(), any::<bool>(), links()),
            value in prop::collection::vec(any::<u8>(), 0..40),
        ) {
            let value = Bytes::from(value).into();
            let record = Record { create_revision, at, version, lease, is_json, links, value };
            prop_assert_eq!(record.encode().len(), record.header_len() + record.value.len());
            prop_assert_eq!(Record::decode(record.encode()), Some(record));
            let tombstone = Tombstone { at, links };
            prop_assert_eq!(tombstone.encode().len(), tombstone.encoded_len());
            prop_assert_eq!(Tombstone::decode(tombstone.encode().into()), Some(tombstone));
        }

        #[test]
        fn decoding_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            let bytes = Value::from(Bytes::from(bytes));
            let _ = (Record::decode(bytes.clone()), Tombstone::decode(bytes));
        }
    }

    #[test]
    fn skip_links_point_to_the_latest_multiples() {
        let mut links = SkipLinks::FIRST;
        for revision in 1..5_000 {
            links = links.next(Revision { main: revision, sub: 0 });
        }
        let at = |revision| Some(Revision { main: revision, sub: 0 });
        assert_eq!(links, SkipLinks { changes: 5_000, back: [at(4_992), at(4_864), at(4_096)] });
        assert_eq!([4_995, 4_900, 4_000].map(|revision| links.back_to(revision)), [None, at(4_992), at(4_096)]);
    }
}
