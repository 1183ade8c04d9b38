//! The range of the keys with a prefix.

use bytes::Bytes;
use quorate_kv::KeyRange;

/// The `key` and the `range_end` of all keys with a prefix.
pub(crate) fn prefix_bounds(prefix: &Bytes) -> (Bytes, Bytes) {
    let unbounded = Bytes::from_static(b"\0");
    let end = prefix.iter().rposition(|byte| *byte < u8::MAX).map(|at| [&prefix[..at], &[prefix[at] + 1]].concat());
    (if prefix.is_empty() { &unbounded } else { prefix }.clone(), end.map_or(unbounded, Bytes::from))
}

/// All keys with a prefix.
pub(crate) fn prefix_range(prefix: &Bytes) -> KeyRange {
    let (key, range_end) = prefix_bounds(prefix);
    KeyRange::new(&key, &range_end)
}

#[test]
fn prefix_range_contains_exactly_the_prefixed_keys() {
    let keys = [&b"\0"[..], b"a", b"a\xff", b"a\xff\xff", b"b", b"\xff", b"\xff\0"];
    for prefix in keys.into_iter().chain([&b""[..]]) {
        let (key, end) = prefix_bounds(&Bytes::from_static(prefix));
        assert!(
            keys.iter().all(|one| KeyRange::new(&key, &end).contains(one) == one.starts_with(prefix)),
            "{prefix:?}"
        );
    }
}
