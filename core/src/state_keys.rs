//! The store's key space: the state machine's keys and Quorate's internal keys, in one ordered map.
//!
//! Internal keys are stored with the machine's pairs, so they are in every commit, snapshot and backup. They start with
//! `ff 00` and are hidden from the machine. A machine key that starts with `ff` is escaped with `01` after that byte,
//! which preserves the order. All other keys are stored unchanged.

use std::borrow::Cow;
use std::ops::{Bound, Range};

use bytes::Bytes;

use crate::types::NodeId;

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::state_keys::*;

const RESERVED: u8 = 0xff;
const QUORATE: u8 = 0x00;
const MACHINE: u8 = 0x01;

/// The range of internal keys.
pub const INTERNAL_KEYS: Range<[u8; 2]> = [RESERVED, QUORATE]..[RESERVED, MACHINE];

/// The key prefix of [applied writes](crate::exactly_once).
const WRITES: [u8; 3] = [RESERVED, QUORATE, b'w'];
/// The first key after them.
const AFTER_WRITES: [u8; 3] = [RESERVED, QUORATE, b'w' + 1];

/// The key of the [cluster's time](crate::cluster_time).
pub const TIME: [u8; 3] = [RESERVED, QUORATE, b't'];

/// The key of the number of [restores](crate::Context::restores).
pub const RESTORES: [u8; 3] = [RESERVED, QUORATE, b'r'];

/// The stored form of a state machine key.
#[inline]
pub fn stored(key: &[u8]) -> Cow<'_, [u8]> {
    match key {
        [RESERVED, rest @ ..] => [&[RESERVED, MACHINE], rest].concat().into(),
        _ => key.into(),
    }
}

/// The stored form of a range bound.
pub fn stored_bound(bound: Bound<&[u8]>) -> Bound<Cow<'_, [u8]>> {
    bound.map(stored)
}

/// The inverse of [`stored`]; `None` for an internal key.
pub fn machine_key(key: &[u8]) -> Option<Cow<'_, [u8]>> {
    match key {
        [RESERVED, MACHINE, rest @ ..] => Some([&[RESERVED], rest].concat().into()),
        _ => is_machine_key(key).then(|| key.into()),
    }
}

/// Whether a stored key is one of the state machine's.
pub fn is_machine_key(key: &[u8]) -> bool {
    !matches!(key, [RESERVED, second, ..] if *second != MACHINE)
}

/// The key of a node's applied writes.
pub fn of_writes(origin: NodeId) -> Bytes {
    [&WRITES[..], &origin.0.to_be_bytes()].concat().into()
}

/// The key range of all nodes' applied writes.
pub fn all_writes() -> (Bound<&'static [u8]>, Bound<&'static [u8]>) {
    (Bound::Included(&WRITES), Bound::Excluded(&AFTER_WRITES))
}

/// The inverse of [`of_writes`]; `None` for any other key.
pub fn origin(key: &[u8]) -> Option<NodeId> {
    let id = key.strip_prefix(&WRITES[..])?.try_into().ok()?;
    Some(NodeId(u64::from_be_bytes(id)))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        vec(prop_oneof![Just(0), Just(1), Just(0x77), Just(0xff)], 0..5)
    }

    proptest! {
        #[test]
        fn stored_keys_keep_their_order_and_round_trip(one in key(), other in key()) {
            prop_assert_eq!(stored(&one).cmp(&stored(&other)), one.cmp(&other));
            prop_assert_eq!(machine_key(&stored(&one)).map(Cow::into_owned), Some(one.clone()));
            prop_assert_eq!(origin(&stored(&one)), None);
        }
    }

    #[test]
    fn internal_keys_are_hidden_from_the_state_machine() {
        let key = of_writes(NodeId(7));
        assert_eq!((machine_key(&key), origin(&key)), (None, Some(NodeId(7))));
        for key in [TIME, RESTORES] {
            assert_eq!((machine_key(&key), origin(&key)), (None, None));
        }
    }
}
