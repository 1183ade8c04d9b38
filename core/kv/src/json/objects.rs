//! A stream of requests: JSON objects, one after the other.

use bytes::{Bytes, BytesMut};

/// Finds where each object ends, and looks at every byte once. Whether it is valid is for the parser to say.
#[derive(Debug, Default)]
pub struct Objects {
    bytes: BytesMut,
    /// So many of them were looked at.
    seen: usize,
    nesting: Nesting,
}

impl Objects {
    /// More bytes have come.
    pub fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    /// The next object, if all of it has come.
    pub fn pop(&mut self) -> Option<Bytes> {
        while let Some(byte) = self.bytes.get(self.seen).copied() {
            self.seen += 1;
            if self.nesting.ends_with(byte) {
                return Some(self.bytes.split_to(std::mem::take(&mut self.seen)).freeze());
            }
        }
        None
    }

    /// What has come, and was not taken.
    pub fn rest(&self) -> &[u8] {
        &self.bytes
    }
}

/// A place in such a stream.
#[derive(Debug, Default)]
pub struct Nesting {
    depth: usize,
    in_string: bool,
    after_backslash: bool,
}

impl Nesting {
    /// Passes a byte, and returns whether it is the last of an outermost object.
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
            let (mut objects, mut found) = (Objects::default(), Vec::new());
            for part in (sent.concat() + " {").as_bytes().chunks(len) {
                objects.push(part);
                found.extend(std::iter::from_fn(|| objects.pop()));
            }
            assert_eq!(found, sent);
            assert_eq!(objects.rest(), b" {");
        }
    }
}
