//! Order-preserving key encoding.
//!
//! ```text
//! number        big endian, of its own width; the sign bit of signed ones is flipped
//! text, bytes   as they are, with 00 written as 00 FF, and 00 01 at the end
//! Duration      seconds u64, nanoseconds u32
//! Option        00, or 01 and the key
//! Reverse       the key with every bit flipped
//! tuple, array  one after the other
//! ```
//!
//! No encoded key is a prefix of another, so keys can be concatenated.

use std::cmp::Reverse;
use std::time::Duration;

use bytes::Bytes;

/// A type by which a row can be looked up: a [`Key`], or what a key borrows as, like `str` for `String`.
pub trait EncodeKey {
    /// Appends the key's bytes. If `a < b`, the bytes of `a` are less than those of `b`.
    fn encode(&self, out: &mut Vec<u8>);
}

/// A key of a [`Table`](super::Table). To implement it for your own type, convert that to a tuple and back.
pub trait Key: EncodeKey + Sized {
    /// Consumes a key from the start of `bytes`; `None` if they do not start with a key of this type.
    fn decode(bytes: &mut &[u8]) -> Option<Self>;
}

macro_rules! numbers {
    ($($number:ty, $flip:expr;)*) => {$(
        impl EncodeKey for $number {
            fn encode(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&(*self ^ $flip).to_be_bytes());
            }
        }

        impl Key for $number {
            fn decode(bytes: &mut &[u8]) -> Option<Self> {
                let (number, rest) = bytes.split_first_chunk()?;
                *bytes = rest;
                Some(Self::from_be_bytes(*number) ^ $flip)
            }
        }
    )*};
}

numbers! {
    u8, 0; u16, 0; u32, 0; u64, 0; u128, 0;
    i8, Self::MIN; i16, Self::MIN; i32, Self::MIN; i64, Self::MIN; i128, Self::MIN;
}

impl EncodeKey for bool {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }
}

impl Key for bool {
    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        match u8::decode(bytes)? {
            0 => Some(false),
            1 => Some(true),
            _ => None,
        }
    }
}

impl EncodeKey for Duration {
    fn encode(&self, out: &mut Vec<u8>) {
        (self.as_secs(), self.subsec_nanos()).encode(out);
    }
}

impl Key for Duration {
    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let (seconds, nanos) = <(u64, u32)>::decode(bytes)?;
        Self::from_secs(seconds).checked_add(Self::from_nanos(nanos.into()))
    }
}

impl EncodeKey for [u8] {
    fn encode(&self, out: &mut Vec<u8>) {
        for byte in self {
            out.push(*byte);
            if *byte == 0 {
                out.push(0xFF);
            }
        }
        out.extend_from_slice(&[0, 1]);
    }
}

impl EncodeKey for str {
    fn encode(&self, out: &mut Vec<u8>) {
        self.as_bytes().encode(out);
    }
}

macro_rules! texts {
    ($($text:ty, $from:expr;)*) => {$(
        impl EncodeKey for $text {
            fn encode(&self, out: &mut Vec<u8>) {
                self[..].encode(out);
            }
        }

        impl Key for $text {
            fn decode(bytes: &mut &[u8]) -> Option<Self> {
                $from(take_text(bytes)?).ok()
            }
        }
    )*};
}

texts! {
    Vec<u8>, Ok::<_, ()>;
    Bytes, |bytes| Ok::<_, ()>(Bytes::from(bytes));
    String, String::from_utf8;
}

fn take_text(bytes: &mut &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    loop {
        match u8::decode(bytes)? {
            0 => match u8::decode(bytes)? {
                0xFF => text.push(0),
                1 => return Some(text),
                _ => return None,
            },
            byte => text.push(byte),
        }
    }
}

impl<K: EncodeKey> EncodeKey for Option<K> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.is_some().encode(out);
        if let Some(key) = self {
            key.encode(out);
        }
    }
}

impl<K: Key> Key for Option<K> {
    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        if bool::decode(bytes)? { K::decode(bytes).map(Some) } else { Some(None) }
    }
}

impl<K: EncodeKey> EncodeKey for Reverse<K> {
    fn encode(&self, out: &mut Vec<u8>) {
        let begin = out.len();
        self.0.encode(out);
        for byte in &mut out[begin..] {
            *byte = !*byte;
        }
    }
}

impl<K: Key> Key for Reverse<K> {
    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let inverted: Vec<u8> = bytes.iter().map(|byte| !byte).collect();
        let mut rest = &inverted[..];
        let key = K::decode(&mut rest)?;
        *bytes = &bytes[inverted.len() - rest.len()..];
        Some(Reverse(key))
    }
}

impl<K: EncodeKey, const N: usize> EncodeKey for [K; N] {
    fn encode(&self, out: &mut Vec<u8>) {
        for key in self {
            key.encode(out);
        }
    }
}

impl<K: Key, const N: usize> Key for [K; N] {
    fn decode(bytes: &mut &[u8]) -> Option<Self> {
        let keys: Option<Vec<K>> = (0..N).map(|_| K::decode(bytes)).collect();
        keys?.try_into().ok()
    }
}

macro_rules! tuples {
    ($(($($name:ident)*),)*) => {$(
        impl<$($name: EncodeKey),*> EncodeKey for ($($name,)*) {
            #[allow(non_snake_case, unused_variables, reason = "one macro for tuples of any length")]
            fn encode(&self, out: &mut Vec<u8>) {
                let ($($name,)*) = self;
                $($name.encode(out);)*
            }
        }

        impl<$($name: Key),*> Key for ($($name,)*) {
            #[allow(unused_variables, clippy::unused_unit, reason = "one macro for tuples of any length")]
            fn decode(bytes: &mut &[u8]) -> Option<Self> {
                Some(($($name::decode(bytes)?,)*))
            }
        }
    )*};
}

tuples! { (), (A), (A B), (A B C), (A B C D), (A B C D E), }

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use proptest::prelude::*;

    use super::*;

    fn encoded(key: &impl EncodeKey) -> Vec<u8> {
        let mut out = Vec::new();
        key.encode(&mut out);
        out
    }

    fn check_order<K: Key + Ord + Debug>(a: &K, b: &K) {
        assert_eq!(encoded(a).cmp(&encoded(b)), a.cmp(b), "{a:?} {b:?}");
        let mut bytes = encoded(a);
        bytes.extend_from_slice(&encoded(b));
        let mut rest = &bytes[..];
        assert_eq!((K::decode(&mut rest).as_ref(), K::decode(&mut rest).as_ref()), (Some(a), Some(b)));
        assert!(rest.is_empty());
    }

    proptest! {
        #[test]
        fn key_encoding_round_trips_and_preserves_order(
            numbers: [(u16, i64, bool); 2],
            texts in proptest::array::uniform2(("[\u{0}\u{1}a-c\u{ff}]{0,4}", prop::collection::vec(0..3_u8, 0..4))),
        ) {
            let [(a, b, c), (d, e, f)] = numbers;
            check_order(&a, &d);
            check_order(&b, &e);
            check_order(&Some((c, b)), &Some((f, e)));
            check_order(&None, &Some(a));
            check_order(&[a, d], &[d, a]);
            let [(s, t), (u, v)] = texts;
            check_order(&s, &u);
            check_order(&(t.clone(), b), &(v.clone(), e));
            check_order(&(Reverse(t), b), &(Reverse(v), e));
            check_order(&((), Reverse(s), c), &((), Reverse(u), f));
        }

        #[test]
        fn decoded_keys_encode_to_the_same_bytes(bytes in proptest::collection::vec(any::<u8>(), 0..30)) {
            type All = (Option<String>, Reverse<Vec<u8>>, [i32; 2], bool);
            let mut rest = &bytes[..];
            if let Some(key) = All::decode(&mut rest) {
                prop_assert_eq!(encoded(&key), &bytes[..bytes.len() - rest.len()]);
            }
        }
    }
}
