//! Splits a streamed request body into its JSON objects.

use bytes::{Bytes, BytesMut};

/// Finds the end of each object, scanning every byte once. Validation is left to the parser.
#[derive(Debug, Default)]
pub struct Objects {
    bytes: BytesMut,
    /// How many of the bytes were scanned.
    seen: usize,
    nesting: Nesting,
}

impl Objects {
    /// Appends received bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// The next object, if it is complete.
    pub fn pop(&mut self) -> Option<Bytes> {
        while let Some(byte) = self.bytes.get(self.seen).copied() {
            self.seen += 1;
            if self.nesting.ends_with(byte) {
                return Some(self.bytes.split_to(std::mem::take(&mut self.seen)).freeze());
            }
        }
        None
    }

    /// The received bytes that were not popped.
    pub fn rest(&self) -> &[u8] {
        &self.bytes
    }
}

/// The scanner's state at a position in the stream.
#[derive(Debug, Default)]
pub struct Nesting {
    depth: usize,
    in_string: bool,
    after_backslash: bool,
}

impl Nesting {
    /// Consumes a byte, and returns whether it closes a top-level object.
    #[inline]
    pub fn ends_with(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.after_backslash => self.after_backslash = false,
            b'\\' if self.in_string => self.after_backslash = true,
            b'"' => self.in_string = !self.in_string,
            _ if self.in_string => {}
            b'{' => self.depth += 1,
            b'}' => {
                self.depth = self.depth.saturating_sub(1);
                return self.is_outside();
            }
            _ => {}
        }
        false
    }

    /// Whether no object is open.
    pub fn is_outside(&self) -> bool {
        self.depth == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_split_correctly_for_any_read_size() {
        let sent = [r#"{"a":{"b":"}\"{"}}"#, "\n{}", r#"{"c":"\\"}"#];
        for len in 1..40 {
            let mut objects = Objects::default();
            let mut found = Vec::new();
            for part in (sent.concat() + " {").as_bytes().chunks(len) {
                objects.push(part);
                found.extend(std::iter::from_fn(|| objects.pop()));
            }
            assert_eq!(found, sent);
            assert_eq!(objects.rest(), b" {");
        }
    }
}
