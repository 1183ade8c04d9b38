//! Finds where the frames of a client begin, without keeping any.

/// What a client sends before its first frame.
pub(super) const PREFACE_BYTES: usize = 24;
/// The header of a frame, and the length of its payload at the start of that.
pub(super) const HEADER_BYTES: usize = 9;
const LENGTH_BYTES: usize = 3;

/// A place in the bytes of a client.
#[derive(Debug)]
pub(super) struct FrameScanner {
    /// What is left of a frame whose length is known.
    rest: usize,
    /// The part of the next length that has come, and how many bytes that is.
    length: usize,
    length_bytes: usize,
}

impl FrameScanner {
    pub(super) fn new() -> Self {
        Self { rest: PREFACE_BYTES, length: 0, length_bytes: 0 }
    }

    /// Passes bytes until more than `allowed` frames would have begun, and lowers that by those that have. Returns how many bytes it has passed.
    pub(super) fn scan(&mut self, bytes: &[u8], allowed: &mut usize) -> usize {
        let mut passed = 0;
        while let Some(byte) = bytes.get(passed) {
            if self.rest > 0 {
                let skipped = self.rest.min(bytes.len() - passed);
                (self.rest, passed) = (self.rest - skipped, passed + skipped);
                continue;
            }
            if self.length_bytes == 0 {
                let Some(left) = allowed.checked_sub(1) else { break };
                *allowed = left;
            }
            (self.length, self.length_bytes, passed) =
                (self.length << 8 | usize::from(*byte), self.length_bytes + 1, passed + 1);
            if self.length_bytes == LENGTH_BYTES {
                *self = Self { rest: HEADER_BYTES - LENGTH_BYTES + self.length, length: 0, length_bytes: 0 };
            }
        }
        passed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scanner_stops_at_the_frame_limit_for_any_chunking() {
        let frame = |len: u16| [&[0][..], &len.to_be_bytes(), &vec![7; 6 + usize::from(len)]].concat();
        let bytes = [vec![b'P'; PREFACE_BYTES], frame(0), frame(300), frame(1)].concat();
        for piece in [1, 2, 10, 1_000] {
            let (mut frames, mut allowed) = (FrameScanner::new(), 2);
            let passed: usize = bytes.chunks(piece).map(|piece| frames.scan(piece, &mut allowed)).sum();
            assert_eq!((passed, allowed), (PREFACE_BYTES + 9 + 309, 0), "{piece}");
        }
    }
}
