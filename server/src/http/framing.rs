//! Finds where the messages of a body end, without keeping any. Its reader holds one message at a time.

use quorate_kv::json::Nesting;

use super::call::{Call, Interface};

/// Before a message of gRPC: whether it is compressed, and its length.
const PREFIX_BYTES: usize = 5;

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Framing {
    syntax: Syntax,
    /// Bytes of the message that is not complete yet.
    begun: usize,
    longest: usize,
}

#[derive(Debug)]
enum Syntax {
    /// The body is one message.
    Whole,
    Grpc {
        length: u32,
    },
    /// One object after another.
    Json(Nesting),
}

impl Framing {
    /// `announced` is the length of the body, or 0.
    pub(super) fn new(call: Call, announced: usize) -> Self {
        let (syntax, longest) = match call.interface {
            Interface::Grpc => (Syntax::Grpc { length: 0 }, 0),
            Interface::Gateway if call.is_duplex => (Syntax::Json(Nesting::default()), 0),
            Interface::Gateway | Interface::Rest => (Syntax::Whole, announced),
        };
        Self { syntax, begun: 0, longest }
    }

    pub(super) fn feed(&mut self, mut bytes: &[u8]) {
        while let Some(first) = bytes.first() {
            let (taken, ends) = self.step(*first, bytes.len());
            bytes = &bytes[taken..];
            self.begun += taken;
            self.longest = self.longest.max(self.begun);
            if ends {
                self.begun = 0;
            }
        }
    }

    /// The longest message that has arrived or is announced. A reader's buffer does not shrink.
    pub(super) fn longest(&self) -> usize {
        self.longest
    }

    pub(super) fn is_between_messages(&self) -> bool {
        self.begun == 0 || matches!(&self.syntax, Syntax::Json(nesting) if nesting.is_outside())
    }

    /// How many of the `available` bytes to pass, and whether a message ends with them.
    fn step(&mut self, first: u8, available: usize) -> (usize, bool) {
        match &mut self.syntax {
            Syntax::Whole => (available, false),
            Syntax::Grpc { length } if self.begun < PREFIX_BYTES => {
                *length = if self.begun == 0 { 0 } else { *length << 8 | u32::from(first) };
                self.longest = self.longest.max((*length as usize).saturating_add(PREFIX_BYTES));
                (1, self.begun + 1 == PREFIX_BYTES && *length == 0)
            }
            Syntax::Grpc { length } => {
                let missing = *length as usize - (self.begun - PREFIX_BYTES);
                (missing.min(available), missing <= available)
            }
            Syntax::Json(nesting) => (1, nesting.ends_with(first)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_found_however_the_body_is_cut() {
        for (interface, body, longest, is_between) in [
            (Interface::Grpc, &b"\0\0\0\0\x03abc\0\0\0\0\0\0\0\0\0\x01a"[..], 8, true),
            (Interface::Grpc, b"\0\0\0\0\x01a\0\0\x10\0\0", (1 << 20) + 5, false),
            (Interface::Gateway, b"{\"a\":[{}]}\n{}{} ", 10, true),
            (Interface::Gateway, br#"{}{"a":"\"} }"#, 11, false),
            (Interface::Rest, b"{}{}", 4, false),
        ] {
            for cut in 1..=body.len() {
                let mut framing = Framing::new(
                    Call { interface, lasts: true, is_duplex: true, renews: false, reads: false, watch: None },
                    0,
                );
                body.chunks(cut).for_each(|piece| framing.feed(piece));
                assert_eq!((framing.longest(), framing.is_between_messages()), (longest, is_between), "{body:?}");
            }
        }
    }
}
