//! Replaces an invalid `:authority` before `h2` rejects it. etcd's Go client 3.4 sends `http://host:port` with its
//! `Maintenance` calls, and 3.5.0 sends `#initially=[…]` with all calls. At a Unix socket, gRPC clients send the
//! socket's path, plain or percent-encoded.
//!
//! The value is overwritten in place in the HPACK block (RFC 7541). It does not grow, so the server's header table
//! evicts nothing that the client's still has. A connection whose first request is valid is not inspected again.

use bytes::{Buf, BytesMut};
use tokio::io::ReadBuf;

use super::frames::{HEADER_BYTES, PREFACE_BYTES};

/// `h2` rejects a longer frame.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;
const HEADERS: u8 = 1;
const PADDED_OR_PRIORITY: u8 = 0x28;
/// The index of `:authority` in the static table.
const AUTHORITY: usize = 1;
/// `#i` and `X`, plain and Huffman-coded.
const PLAIN: (&[u8], u8) = (b"#i", b'X');
const HUFFMAN: (&[u8], u8) = (b"\xff\xa3", 0xfc);

/// Sits between the socket and `h2`.
#[derive(Debug)]
pub(super) struct AuthorityRewriter {
    bytes: BytesMut,
    /// How many bytes may pass. Some of them may not have arrived yet.
    cleared: usize,
    /// `None` before the first request.
    is_needed: Option<bool>,
}

impl AuthorityRewriter {
    pub(super) fn new() -> Self {
        Self { bytes: BytesMut::new(), cleared: PREFACE_BYTES, is_needed: None }
    }

    pub(super) fn is_done(&self) -> bool {
        self.is_needed == Some(false) && self.bytes.is_empty()
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        while self.is_needed != Some(false)
            && let Some(len) = self.next_frame()
        {
            self.cleared += len;
        }
        if self.is_needed == Some(false) {
            self.cleared = self.bytes.len();
        }
    }

    /// Copies cleared bytes to `out`, and returns whether there were any.
    pub(super) fn read_into(&mut self, out: &mut ReadBuf<'_>) -> bool {
        let ready = self.cleared.min(self.bytes.len());
        let len = ready.min(out.remaining());
        out.put_slice(&self.bytes[..len]);
        self.bytes.advance(len);
        self.cleared -= len;
        ready > 0
    }

    /// Rewrites the next frame, and returns its length; `None` if too little of it has arrived.
    fn next_frame(&mut self) -> Option<usize> {
        let (head, rest) = self.bytes.get_mut(self.cleared..)?.split_first_chunk_mut::<HEADER_BYTES>()?;
        let [high, middle, low, kind, flags, ..] = *head;
        let len = u32::from_be_bytes([0, high, middle, low]) as usize;
        if kind == HEADERS && len <= PAYLOAD_BYTES_MAX {
            // Go sets neither flag.
            let is_rewritten = flags & PADDED_OR_PRIORITY == 0 && rewrite(rest.get_mut(..len)?).is_some();
            self.is_needed.get_or_insert(is_rewritten);
        }
        Some(HEADER_BYTES + len)
    }
}

/// `None` if the block has no invalid authority.
fn rewrite(block: &mut [u8]) -> Option<()> {
    let mut at = 0;
    loop {
        let (bits, has_value) = match block.get(at)? {
            0x80.. => (7, false),
            0x40.. => (6, true),
            0x20.. => (5, false),
            _ => (4, true),
        };
        let name = integer(block, &mut at, bits)?;
        if !has_value {
            continue;
        }
        // A literal name: the pseudo-headers are over.
        let is_huffman = block.get(at).filter(|_| name != 0)? & 0x80 != 0;
        let len = integer(block, &mut at, 7)?;
        let value = block.get_mut(at..at + len)?;
        if name == AUTHORITY {
            let (wrong, letter) = if is_huffman { HUFFMAN } else { PLAIN };
            return (value.starts_with(wrong) || has_path(value, is_huffman)).then(|| value.fill(letter));
        }
        at += len;
    }
}

/// Whether the value has `/` or `%`. A Huffman-coded value is searched up to its first code of more than 8 bits:
/// letters, digits, `-`, `.`, `_` and `:` are all shorter.
fn has_path(value: &[u8], is_huffman: bool) -> bool {
    if !is_huffman {
        return value.iter().any(|byte| b"/%".contains(byte));
    }
    let mut bit = 0;
    loop {
        // The padding consists of ones.
        let pair = [bit / 8, bit / 8 + 1].map(|at| value.get(at).copied().unwrap_or(u8::MAX));
        // The code is canonical (RFC 7541, appendix B), so the next 8 bits determine its length.
        bit += match (u16::from_be_bytes(pair) << (bit % 8)) >> 8 {
            0x54..0x58 | 0x60..0x64 => return true,
            0x00..0x50 => 5,
            0x50..0x54 | 0x58..0x60 | 0x64..0xb8 => 6,
            0xb8..0xf8 => 7,
            0xf8..0xfe => 8,
            _ => return false,
        };
    }
}

/// Reads an HPACK integer with a prefix of `bits` bits.
fn integer(block: &[u8], at: &mut usize, bits: u32) -> Option<usize> {
    let mut bytes = block.get(*at..)?.iter().map(|byte| usize::from(*byte)).inspect(|_| *at += 1);
    let all = (1 << bits) - 1;
    let mut value = bytes.next()? & all;
    if value < all {
        return Some(value);
    }
    for (shift, byte) in [0, 7, 14].into_iter().zip(bytes) {
        value += (byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const HUFFMAN_HOST: &[u8] = b"\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";

    /// A preface, and twice a request whose body looks like its head.
    fn connection(authority: &[u8]) -> Vec<u8> {
        let frame = |kind, payload: &[u8]| [&[0, 0, payload.len() as u8, kind, 4, 0, 0, 0, 1], payload].concat();
        let head =
            |authority: &[u8]| frame(HEADERS, &[b"\x3f\xe1\x1f\x83\x86\x45\x02/a\x41", authority, b"\xbe"].concat());
        [vec![0; PREFACE_BYTES], [head(authority), frame(0, &head(b"\x02#i"))].concat().repeat(2)].concat()
    }

    fn rewritten(sent: &[u8], cut: usize) -> (Vec<u8>, bool) {
        let mut rewriter = AuthorityRewriter::new();
        let mut out = [0; 1024];
        let mut out = ReadBuf::new(&mut out);
        for piece in sent.chunks(cut) {
            rewriter.push(piece);
            rewriter.read_into(&mut out);
        }
        (out.filled().to_vec(), rewriter.is_done())
    }

    #[test]
    fn only_invalid_authorities_are_rewritten_for_any_chunking() {
        for (sent, seen) in [
            (&b"\x03a:1"[..], &b"\x03a:1"[..]),
            (b"\x0ahttp://a:1", b"\x0aXXXXXXXXXX"),
            (b"\x86\x9d\x29\xae\xe3\x0c\x0f", b"\x86\xfc\xfc\xfc\xfc\xfc\xfc"),
            (b"\x06/run/a", b"\x06XXXXXX"),
            (b"\x07run%2Fa", b"\x07XXXXXXX"),
            // `a/a`, `a%2F`, and the example `www.example.com` of RFC 7541.
            (b"\x82\x1b\x03", b"\x82\xfc\xfc"),
            (b"\x83\x1a\xa2\xc3", b"\x83\xfc\xfc\xfc"),
            (HUFFMAN_HOST, HUFFMAN_HOST),
            (b"\x83\xff\xa3\x7f", b"\x83\xfc\xfc\xfc"),
        ] {
            for cut in 1..150 {
                assert_eq!(rewritten(&connection(sent), cut), (connection(seen), sent == seen));
            }
        }
    }

    #[test]
    fn corrupt_frames_are_left_to_h2() {
        let whole = connection(b"\x03a:1");
        for (at, byte) in (0..whole.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
            let mut sent = whole.clone();
            sent[at] = byte;
            let is_letter = |byte: &u8| [PLAIN.1, HUFFMAN.1].contains(byte);
            assert!(rewritten(&sent, 7).0.iter().zip(&sent).all(|(seen, sent)| seen == sent || is_letter(seen)));
        }
    }
}
