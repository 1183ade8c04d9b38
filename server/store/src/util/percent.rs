//! Percent-encoding of keys in URLs (RFC 3986 §2.1), and pagination cursors.

use std::fmt::Write as _;

/// The `%` at this byte offset is not followed by two hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the % at offset {0} is not followed by two hexadecimal digits")]
pub struct BadEscape(usize);

/// Decodes `text`. Only `%` is special: `/` is the same byte as `%2F`, and `+` is a plus.
pub fn decode(text: &str) -> Result<Vec<u8>, BadEscape> {
    let bytes = text.as_bytes();
    let mut decoded = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while at < bytes.len() {
        if bytes[at] != b'%' {
            decoded.push(bytes[at]);
            at += 1;
            continue;
        }
        let digit = |offset: usize| bytes.get(at + offset).and_then(|byte| char::from(*byte).to_digit(16));
        let (Some(high), Some(low)) = (digit(1), digit(2)) else { return Err(BadEscape(at)) };
        decoded.push(u8::try_from(high * 16 + low).expect("two hexadecimal digits make a byte"));
        at += 3;
    }
    Ok(decoded)
}

/// Encodes `bytes` in this API's canonical form: letters, digits and `-._~/` are kept, and everything else is escaped
/// in upper case. The result is valid in both a path and a query.
///
/// Slashes next to `.` or `..` are escaped too: many clients would shorten `a/../b` to `b` (RFC 3986 §5.2.4), which is
/// another key.
pub fn encode(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    let is_dots = |part: &[u8]| matches!(part, b"." | b"..");
    let mut parts = bytes.split(|byte| *byte == b'/').peekable();
    while let Some(part) = parts.next() {
        encode_part(part, &mut text);
        if let Some(next) = parts.peek() {
            text.push_str(if is_dots(part) || is_dots(next) { "%2F" } else { "/" });
        }
    }
    text
}

fn encode_part(bytes: &[u8], text: &mut String) {
    for byte in bytes {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => text.push(char::from(*byte)),
            _ => write!(text, "%{byte:02X}").expect("a String takes everything"),
        }
    }
}

/// The first character of a hexadecimal cursor. No other `after` value begins with it.
const HEXADECIMAL: u8 = b'~';

/// The cursor from which a listing continues. It decodes to the same value whether or not a client percent-encodes it.
/// It is the key if that needs no escapes, otherwise `~` and hexadecimal digits. In a pinned listing, a dot and the
/// revision follow the digits.
pub fn cursor(key: &[u8], revision: Option<u64>) -> String {
    let mut text = encode(key);
    if revision.is_some() || text.contains('%') || text.as_bytes().first() == Some(&HEXADECIMAL) {
        text = char::from(HEXADECIMAL).to_string();
        for byte in key {
            write!(text, "{byte:02X}").expect("a String takes everything");
        }
    }
    text.extend(revision.map(|revision| format!(".{revision}")));
    text
}

/// The key and revision in `after`, which is a result of [`cursor`] or any key that does not begin with `~`.
pub fn from_cursor(after: &[u8]) -> Option<(Vec<u8>, Option<u64>)> {
    let Some((&HEXADECIMAL, rest)) = after.split_first() else { return Some((after.to_vec(), None)) };
    let rest = std::str::from_utf8(rest).ok()?;
    let (digits, revision) = match rest.split_once('.') {
        Some((digits, revision)) => (digits, Some(revision.parse().ok()?)),
        None => (rest, None),
    };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let byte = |pair: &[u8]| u8::try_from(digit(pair[0])? * 16 + digit(*pair.get(1)?)?).ok();
    Some((digits.as_bytes().chunks(2).map(byte).collect::<Option<_>>()?, revision))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_is_stable_under_percent_encoding() {
        let all: Vec<u8> = (0..=255).collect();
        for key in [&b"a/b-c.d_e~"[..], b"a b", b"~", b"~41", b"%00", b"%2500", b"+", b"\0", "\u{e9}".as_bytes(), &all]
        {
            assert_eq!(from_cursor(cursor(key, Some(7)).as_bytes()), Some((key.to_vec(), Some(7))));
            let cursor = cursor(key, None);
            // As JavaScript's encodeURIComponent does it, which encodes slashes, too.
            let encoded = encode(cursor.as_bytes()).replace('/', "%2F");
            for sent in [cursor, encoded] {
                assert_eq!(from_cursor(&decode(&sent).expect("valid")), Some((key.to_vec(), None)), "{sent}");
            }
        }
        assert_eq!((cursor(b"a/b", None), cursor(b"a b", None)), ("a/b".to_owned(), "~612062".to_owned()));
        for broken in ["~6", "~user", "~612", "~61.", "~61.x"] {
            assert_eq!(from_cursor(broken.as_bytes()), None, "{broken}");
        }
    }

    #[test]
    fn every_byte_round_trips() {
        let all: Vec<u8> = (0..=255).collect();
        assert_eq!(decode(&encode(&all)), Ok(all));
        for (key, path) in [
            ("a/b//c/", "a/b//c/"),
            ("a/../b", "a%2F..%2Fb"),
            ("./a/.b/..", ".%2Fa/.b%2F.."),
            ("../..", "..%2F.."),
            ("/...", "/..."),
        ] {
            assert_eq!(encode(key.as_bytes()), path);
            assert_eq!(decode(path).as_deref(), Ok(key.as_bytes()));
        }
    }

    #[test]
    fn only_percent_is_special() {
        assert_eq!(decode("a%2fb/c%2F+%00é").expect("valid"), "a/b/c/+\0é".as_bytes());
        for (text, offset) in [("%", 0), ("a%4", 1), ("%zz", 0), ("%25%%", 3), ("%+1", 0)] {
            assert_eq!(decode(text), Err(BadEscape(offset)), "{text}");
        }
    }
}
