//! Formats client input and times for display.

use std::fmt::Write;
use std::time::{SystemTime, UNIX_EPOCH};

/// A path is truncated to this length.
const BYTES_MAX: usize = 200;

/// Escapes all but printable ASCII, so that a client cannot control a terminal or forge a log line.
pub(super) fn printable(bytes: &[u8]) -> String {
    let mut text = String::new();
    for byte in bytes.iter().take(BYTES_MAX) {
        match byte {
            b' '..=b'~' => text.push(char::from(*byte)),
            _ => write!(text, "%{byte:02X}").expect("a String takes everything"),
        }
    }
    if bytes.len() > BYTES_MAX { text + "..." } else { text }
}

/// RFC 3339 with milliseconds. The texts sort chronologically.
pub(super) fn timestamp(time: SystemTime) -> String {
    // The formatter panics before 1970.
    humantime::format_rfc3339_millis(time.max(UNIX_EPOCH)).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printable_escapes_control_characters() {
        assert_eq!(printable("a \x1b[2J\t\u{9b}\u{202e}".as_bytes()), "a %1B[2J%09%C2%9B%E2%80%AE");
        assert_eq!(printable(&[b'a'; 5000]).len(), BYTES_MAX + 3);
    }
}
