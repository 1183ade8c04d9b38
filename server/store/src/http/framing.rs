//! Finds the message boundaries in a body without buffering. The body's reader holds one message at a time.

use quorate_kv::json::Nesting;

use super::call::{ApiKind, CallInfo};

/// The prefix of a gRPC message: the compression flag, and the length.
const PREFIX_BYTES: usize = 5;

#[derive(Debug)]
pub(super) struct MessageFraming {
    syntax: Syntax,
    /// The received bytes of the incomplete message.
    partial_bytes: usize,
    longest: usize,
}

#[derive(Debug)]
enum Syntax {
    /// The body is one message.
    Whole { is_announced: bool },
    Grpc {
        length: u32,
        is_compressed: bool,
        /// The last four bytes so far, in little-endian order. gzip ends with the size of the decompressed data.
        tail: u32,
    },
    /// One object after another.
    Json(Nesting),
}

impl MessageFraming {
    /// `announced` is the length of the body.
    pub(super) fn new(call: CallInfo, announced: Option<usize>) -> Self {
        let (syntax, longest) = match call.api {
            ApiKind::Grpc => (Syntax::Grpc { length: 0, is_compressed: false, tail: 0 }, 0),
            ApiKind::Gateway if call.is_duplex => (Syntax::Json(Nesting::default()), 0),
            ApiKind::Gateway | ApiKind::Rest => {
                (Syntax::Whole { is_announced: announced.is_some() }, announced.unwrap_or(0))
            }
        };
        Self { syntax, partial_bytes: 0, longest }
    }

    pub(super) fn feed(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (taken, ends) = self.step(bytes);
            bytes = &bytes[taken..];
            self.partial_bytes += taken;
            self.longest = self.longest.max(self.partial_bytes);
            if ends {
                self.partial_bytes = 0;
            }
        }
    }

    /// The longest message that has arrived or is announced, together with its decompressed form. A reader's buffer
    /// does not shrink.
    pub(super) fn longest(&self) -> usize {
        self.longest
    }

    /// Whether [`longest`](Self::longest) includes all of the message that is arriving.
    pub(super) fn is_length_known(&self) -> bool {
        match &self.syntax {
            Syntax::Whole { is_announced } => *is_announced,
            Syntax::Grpc { is_compressed, .. } => {
                self.partial_bytes == 0 || (self.partial_bytes >= PREFIX_BYTES && !is_compressed)
            }
            Syntax::Json(nesting) => nesting.is_outside(),
        }
    }

    pub(super) fn is_between_messages(&self) -> bool {
        self.partial_bytes == 0 || matches!(&self.syntax, Syntax::Json(nesting) if nesting.is_outside())
    }

    /// How many of `bytes`, which is not empty, to consume, and whether they end a message.
    fn step(&mut self, bytes: &[u8]) -> (usize, bool) {
        let first = bytes[0];
        let available = bytes.len();
        match &mut self.syntax {
            Syntax::Whole { .. } => (available, false),
            Syntax::Grpc { length, is_compressed, .. } if self.partial_bytes < PREFIX_BYTES => {
                match self.partial_bytes {
                    0 => {
                        *length = 0;
                        *is_compressed = first != 0;
                    }
                    _ => *length = *length << 8 | u32::from(first),
                }
                self.longest = self.longest.max((*length as usize).saturating_add(PREFIX_BYTES));
                (1, self.partial_bytes + 1 == PREFIX_BYTES && *length == 0)
            }
            Syntax::Grpc { length, is_compressed, tail } => {
                let missing = *length as usize - (self.partial_bytes - PREFIX_BYTES);
                let taken = missing.min(available);
                let ends = missing <= available;
                if *is_compressed {
                    let last = &bytes[taken.saturating_sub(4)..taken];
                    *tail = last.iter().fold(*tail, |tail, byte| tail >> 8 | u32::from(*byte) << 24);
                }
                if *is_compressed && ends {
                    self.longest = self.longest.max((self.partial_bytes + taken).saturating_add(*tail as usize));
                }
                (taken, ends)
            }
            Syntax::Json(nesting) => (1, nesting.ends_with(first)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_boundaries_are_found_for_any_chunking() {
        for (api, body, longest, is_between) in [
            (ApiKind::Grpc, &b"\0\0\0\0\x03abc\0\0\0\0\0\0\0\0\0\x01a"[..], 8, true),
            (ApiKind::Grpc, b"\0\0\0\0\x01a\0\0\x10\0\0", (1 << 20) + 5, false),
            (ApiKind::Grpc, b"\x01\0\0\0\x06ab\x02\0\x10\0\0\0\0\0\x04zzzz", 11 + (1 << 20) + 2, true),
            (ApiKind::Gateway, b"{\"a\":[{}]}\n{}{} ", 10, true),
            (ApiKind::Gateway, br#"{}{"a":"\"} }"#, 11, false),
            (ApiKind::Rest, b"{}{}", 4, false),
        ] {
            for cut in 1..=body.len() {
                let mut framing = MessageFraming::new(
                    CallInfo {
                        api,
                        is_long_lived: true,
                        is_duplex: true,
                        is_keep_alive: false,
                        is_read: false,
                        watch: None,
                    },
                    None,
                );
                for piece in body.chunks(cut) {
                    framing.feed(piece);
                }
                assert_eq!((framing.longest(), framing.is_between_messages()), (longest, is_between), "{body:?}");
            }
        }
    }
}
