//! The key of a row in a batch. Short keys are stored inline in the map's nodes, so that comparisons follow no pointer
//! and writes do not allocate.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Deref;

use bytes::Bytes;
use quorate_core::probe;

/// With its length and the discriminant, this fills six words of 64 bits.
const INLINE_BYTES_MAX: usize = 46;

/// A key in a batch, ordered by its bytes.
#[derive(Clone, Debug)]
pub(crate) enum BatchKey {
    Inline(u8, [u8; INLINE_BYTES_MAX]),
    Shared(Bytes),
}

impl BatchKey {
    /// `None` if the key is too long.
    pub(super) fn inline(key: &[u8]) -> Option<Self> {
        let mut bytes = [0; INLINE_BYTES_MAX];
        probe!("store: a key is too long for its inline array", key.len() > INLINE_BYTES_MAX);
        bytes.get_mut(..key.len())?.copy_from_slice(key);
        probe!("store: a key fits into its inline array");
        Some(Self::Inline(key.len() as u8, bytes))
    }

    pub(super) fn copy_of(key: &[u8]) -> Self {
        Self::inline(key).unwrap_or_else(|| Self::Shared(Bytes::copy_from_slice(key)))
    }
}

impl Deref for BatchKey {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline(len, bytes) => &bytes[..usize::from(*len)],
            Self::Shared(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for BatchKey {
    #[inline]
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl Ord for BatchKey {
    #[inline(always)]
    fn cmp(&self, other: &Self) -> Ordering {
        let (Self::Inline(len, bytes), Self::Inline(other_len, other_bytes)) = (self, other) else {
            return (**self).cmp(other);
        };
        // Unused bytes are zero, so whole words can be compared, without a call of `memcmp`.
        let (words, rest) = bytes.as_chunks();
        let (other_words, other_rest) = other_bytes.as_chunks();
        match words.iter().zip(other_words).find(|(word, other_word)| word != other_word) {
            Some((word, other_word)) => u64::from_be_bytes(*word).cmp(&u64::from_be_bytes(*other_word)),
            None if rest == other_rest => len.cmp(other_len),
            None => rest.cmp(other_rest),
        }
    }
}

impl PartialOrd for BatchKey {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for BatchKey {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for BatchKey {}

#[test]
fn inline_and_shared_keys_keep_their_bytes_and_their_order() {
    let lens = [0, 1, INLINE_BYTES_MAX - 1, INLINE_BYTES_MAX, INLINE_BYTES_MAX + 1, 256 + 1];
    let mut all = Vec::from_iter([0, 0xff].into_iter().flat_map(|byte| lens.map(|len| vec![byte; len])));
    all.extend((0..=INLINE_BYTES_MAX).map(|zeros| [vec![0; zeros], vec![1]].concat()));
    for one in &all {
        let key = BatchKey::copy_of(one);
        assert_eq!((&key[..], matches!(key, BatchKey::Inline(..))), (&one[..], one.len() <= INLINE_BYTES_MAX));
        for other in &all {
            assert_eq!(key.cmp(&BatchKey::copy_of(other)), one.cmp(other));
            assert_eq!(key == BatchKey::Shared(other.clone().into()), one == other);
        }
    }
}
