//! Escapes untrusted text, so that it cannot control a terminal.

use std::fmt::Write as _;

/// Escapes control characters and invalid UTF-8 as `\x1b`.
pub(crate) fn one_line(bytes: &[u8]) -> String {
    escaped(bytes, &[])
}

/// Like [`one_line`], but keeps newlines and tabs, and ends with a newline.
pub(crate) fn lines(bytes: &[u8]) -> String {
    escaped(without_final_newline(bytes), &['\n', '\t']) + "\n"
}

pub(crate) fn without_final_newline(bytes: &[u8]) -> &[u8] {
    bytes.strip_suffix(b"\n").unwrap_or(bytes)
}

/// The same JSON value as one line without control characters. JSON itself requires escapes only for C0.
pub(crate) fn json_line(json: &[u8]) -> String {
    let mut line = String::with_capacity(json.len() + 1);
    for c in String::from_utf8_lossy(json.trim_ascii()).chars() {
        match c {
            // Valid JSON has these only between tokens, and all other control characters only in strings.
            '\n' | '\r' | '\t' => line.push(' '),
            _ if is_control(c) => write!(line, "\\u{:04x}", u32::from(c)).expect("a String takes everything"),
            _ => line.push(c),
        }
    }
    line + "\n"
}

/// C0, DEL, C1, the bidirectional controls, and Unicode's line and paragraph separators.
fn is_control(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn escaped(bytes: &[u8], allowed: &[char]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                // Text keeps the bidirectional marks, which ordinary right-to-left text has.
                _ if !c.is_control() || allowed.contains(&c) => text.push(c),
                '\n' | '\r' | '\t' => text.extend(c.escape_default()),
                _ => hexadecimal(c.encode_utf8(&mut [0; 4]).as_bytes(), &mut text),
            }
        }
        hexadecimal(chunk.invalid(), &mut text);
    }
    text
}

fn hexadecimal(bytes: &[u8], text: &mut String) {
    for byte in bytes {
        write!(text, "\\x{byte:02x}").expect("a String takes everything");
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(one_line(b"a\x1b[2J\n\xff\xc2\x9b\xc3\xa9"), r"a\x1b[2J\n\xff\xc2\x9bé");
        assert_eq!(one_line("\u{200f}".as_bytes()), "\u{200f}");
        assert_eq!(lines(b"a\n\tb\r\n"), "a\n\tb\\r\n");
    }

    #[test]
    fn escaped_json_has_the_same_value() {
        let text: String = ('\0'..='\u{2100}').flat_map(|c| ['\\', c]).chain(['𝄞']).collect();
        let value = json!({ text.clone(): [text, 1] });
        let line = json_line(format!("{value:#}\r\n").as_bytes());
        assert!(!line.trim_end_matches('\n').contains(is_control));
        assert_eq!(serde_json::from_str::<Value>(&line).expect("JSON"), value);
    }
}
