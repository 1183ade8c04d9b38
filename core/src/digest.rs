//! An eight-byte digest of the applied changes, to detect divergence between replicas.

use std::fmt;

use crate::value::Value;

/// A hash of every applied change and every response, in order. Replicas with deterministic state machines have equal
/// digests at the same entry. Cheap to update, unlike a hash of the whole state.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Digest(u64);

/// Mixes the bits of the input: any odd number with many bits set works.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

impl Digest {
    /// The digest of a state with an unknown history. It never changes, and is never compared.
    pub const UNKNOWN: Self = Self(0);
    /// The digest of a replica that has applied nothing.
    pub const NOTHING: Self = Self(1);

    /// The digest as a number, for storage or transmission.
    pub fn to_number(self) -> u64 {
        self.0
    }

    /// The inverse of [`Digest::to_number`].
    pub fn from_number(number: u64) -> Self {
        Self(number)
    }

    fn add(&mut self, crc: u32, len: usize) {
        if *self != Self::UNKNOWN {
            let mixed = (self.0 ^ u64::from(crc) ^ ((len as u64) << 32)).wrapping_mul(MULTIPLIER);
            self.0 = (mixed ^ (mixed >> 32)).max(1);
        }
    }

    /// Adds a change: a key was set, or removed if `value` is `None`.
    pub fn changed(&mut self, key: &[u8], value: Option<&[u8]>) {
        let crc = crc32c::crc32c(key);
        match value {
            Some(value) => self.add(crc32c::crc32c_append(crc, value), 1 + key.len()),
            None => self.add(!crc, 0),
        }
    }

    /// As [`changed`](Self::changed) for a key that was set, without reading the value.
    pub fn put(&mut self, key: &[u8], value: &Value) {
        self.add(value.crc_after(crc32c::crc32c(key)), 1 + key.len());
    }

    /// Adds the response to the command at `index`.
    pub fn add_response(&mut self, index: u64, response: &[u8]) {
        self.add(crc32c::crc32c_append(crc32c::crc32c(&index.to_le_bytes()), response), response.len());
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_difference_changes_the_digest_and_unknown_stays_unknown() {
        let of = |changes: &[(&str, Option<&str>)], response: &str, begin: Digest| {
            let mut digest = begin;
            for (key, value) in changes {
                digest.changed(key.as_bytes(), value.map(str::as_bytes));
            }
            digest.add_response(7, response.as_bytes());
            digest
        };
        let a = ("a", Some("1"));
        let b = ("b", Some("2"));
        let digests = [
            of(&[a, b], "ok", Digest::NOTHING),
            of(&[b, a], "ok", Digest::NOTHING),
            of(&[a, b], "no", Digest::NOTHING),
            of(&[a], "ok", Digest::NOTHING),
            of(&[a, ("b", None)], "ok", Digest::NOTHING),
            of(&[("a1", Some("")), b], "ok", Digest::NOTHING),
            of(&[("", Some("a1")), b], "ok", Digest::NOTHING),
        ];
        for (at, digest) in digests.iter().enumerate() {
            assert!(!digests[..at].contains(digest), "{at}: {digests:?}");
        }
        assert_eq!(of(&[a, b], "ok", Digest::NOTHING), digests[0]);
        assert_eq!(of(&[a, b], "ok", Digest::UNKNOWN), Digest::UNKNOWN);
    }
}
