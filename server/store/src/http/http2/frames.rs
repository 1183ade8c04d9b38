//! Finds the boundaries of a client's frames without buffering.

/// What a client sends before its first frame.
pub(super) const PREFACE_BYTES: usize = 24;
/// The size of a frame header, and of the payload length at its start.
pub(super) const HEADER_BYTES: usize = 9;
const LENGTH_BYTES: usize = 3;

/// A position in a client's byte stream.
#[derive(Debug)]
pub(super) struct FrameScanner {
    /// The remaining bytes of a frame whose length is known.
    rest: usize,
    /// The received part of the next length field, and its size in bytes.
    length: usize,
    length_bytes: usize,
}

impl FrameScanner {
    pub(super) fn new() -> Self {
        Self { rest: PREFACE_BYTES, length: 0, length_bytes: 0 }
    }

    /// Consumes bytes until more than `allowed` frames would start, and counts those off. Returns the bytes consumed.
    pub(super) fn scan(&mut self, bytes: &[u8], allowed: &mut usize) -> usize {
        let mut passed = 0;
        while let Some(byte) = bytes.get(passed) {
            if self.rest > 0 {
                let skipped = self.rest.min(bytes.len() - passed);
                self.rest -= skipped;
                passed += skipped;
                continue;
            }
            if self.length_bytes == 0 {
                let Some(left) = allowed.checked_sub(1) else { break };
                *allowed = left;
            }
            self.length = self.length << 8 | usize::from(*byte);
            self.length_bytes += 1;
            passed += 1;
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
            let mut frames = FrameScanner::new();
            let mut allowed = 2;
            let passed: usize = bytes.chunks(piece).map(|piece| frames.scan(piece, &mut allowed)).sum();
            assert_eq!((passed, allowed), (PREFACE_BYTES + 9 + 309, 0), "{piece}");
        }
    }
}
