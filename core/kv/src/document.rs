//! JSON documents, which are validated and then stored verbatim.

use bytes::Bytes;
use quorate_core::probe;
use serde_json::value::RawValue;

/// The maximum nesting depth of a document. Many parsers stop at about 100 (Ruby, protobuf) or 128 (`serde_json`)
/// levels, and a listing adds three. A deeper document would make the whole page unparsable.
pub const DEPTH_MAX: usize = 96;

/// One verbatim JSON value (RFC 8259) in UTF-8, without surrounding whitespace, at most [`DEPTH_MAX`] levels deep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document(Bytes);

/// The bytes are not exactly one JSON value, or it nests too deep.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason} at line {line} column {column}")]
pub struct NotJson {
    /// The syntax error.
    pub reason: String,
    /// The line, from 1; 0 if the position is unknown.
    pub line: usize,
    /// The column in bytes, from 1; 0 if it is before the first byte of the line.
    pub column: usize,
}

impl Document {
    /// Validates `bytes` without recursion. The document is a slice of them.
    ///
    /// # Errors
    /// See [`NotJson`].
    pub fn parse(bytes: &Bytes) -> Result<Self, NotJson> {
        match serde_json::from_slice::<&RawValue>(bytes) {
            Ok(raw) => match too_deep(bytes) {
                Some(error) => Err(error),
                None => Ok(Self(bytes.slice_ref(raw.get().as_bytes()))),
            },
            Err(error) => {
                if let Some(reason) = byte_order_mark(bytes) {
                    return Err(NotJson { reason, line: 1, column: 1 });
                }
                let line = error.line();
                let column = error.column();
                let text = error.to_string();
                let position = format!(" at line {line} column {column}");
                let reason = text.strip_suffix(&position).unwrap_or(&text).to_owned();
                Err(NotJson { reason, line, column })
            }
        }
    }

    /// The bytes as JSON, if they are exactly a document that common parsers accept: those reject a lone surrogate, and
    /// a number too large for a 64-bit float.
    pub fn portable(bytes: &[u8]) -> Option<&RawValue> {
        let raw = serde_json::from_slice::<&RawValue>(bytes).ok()?;
        (raw.get().len() == bytes.len() && too_deep(bytes).is_none() && is_portable(raw.get())).then_some(raw)
    }

    /// A document that [`Document::parse`] validated before it was encoded.
    pub(super) fn trusted(bytes: Bytes) -> Self {
        Self(bytes)
    }

    /// The document's bytes, without copying them.
    pub fn bytes(&self) -> Bytes {
        self.0.clone()
    }

    /// The document's bytes.
    pub fn into_bytes(self) -> Bytes {
        self.0
    }
}

/// The error for a text with a byte order mark, which Windows editors and shells add invisibly.
fn byte_order_mark(bytes: &[u8]) -> Option<String> {
    let encoding = match bytes {
        [0xef, 0xbb, 0xbf, ..] => "UTF-8",
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => "UTF-32",
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "UTF-16",
        _ => return None,
    };
    Some(format!("JSON is UTF-8 without a byte order mark (BOM), but this text has the BOM of {encoding}"))
}

/// See [`Document::portable`]. `json` is valid.
fn is_portable(mut json: &str) -> bool {
    // The sign does not make a number too large.
    while let Some(at) = json.bytes().position(|byte| byte == b'"' || byte.is_ascii_digit()) {
        let rest = match json[at..].strip_prefix('"') {
            Some(string) => after_string(string),
            None => after_number(&json[at..]),
        };
        let Some(rest) = rest else { return false };
        json = rest;
    }
    true
}

/// The text after a number; `None` if the number is too large.
fn after_number(json: &str) -> Option<&str> {
    let len = json.bytes().position(|byte| !matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-'));
    let (number, rest) = json.split_at(len.unwrap_or(json.len()));
    let is_small = number.len() < f64::MAX_10_EXP as usize && !number.contains(['e', 'E']);
    (is_small || number.parse().is_ok_and(f64::is_finite)).then_some(rest)
}

/// The text after a string whose opening quote is consumed; `None` if the string has a lone surrogate.
fn after_string(mut json: &str) -> Option<&str> {
    let unit = |escape: &str| u16::from_str_radix(escape.strip_prefix("\\u")?.get(..4)?, 16).ok();
    loop {
        json = &json[json.bytes().position(|byte| matches!(byte, b'"' | b'\\'))?..];
        json = match unit(json) {
            None if json.starts_with('"') => return json.get(1..),
            Some(0xd800..=0xdbff) if matches!(unit(json.get(6..)?), Some(0xdc00..=0xdfff)) => json.get(12..)?,
            Some(0xd800..=0xdfff) => return None,
            _ => json.get(2..)?,
        };
    }
}

/// The first position at which the JSON nests deeper than [`DEPTH_MAX`].
fn too_deep(json: &[u8]) -> Option<NotJson> {
    let opens = |byte: &&u8| matches!(byte, b'[' | b'{');
    // The fast path for nearly every document: counting is vectorized.
    let containers = json.iter().filter(opens).count();
    if containers <= DEPTH_MAX {
        probe!("limit: a document has as many containers as the maximum depth", containers == DEPTH_MAX);
        return None;
    }
    let mut depth = 0;
    let mut in_string = false;
    let mut escaped = false;
    let at = json.iter().position(|byte| {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => in_string = !in_string,
            b'[' | b'{' if !in_string => depth += 1,
            b']' | b'}' if !in_string => depth -= 1,
            _ => {}
        }
        depth > DEPTH_MAX
    })?;
    probe!("limit: a document nests above the maximum depth");
    let line_begin = json[..at].iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
    Some(NotJson {
        reason: format!("arrays and objects nest deeper than {DEPTH_MAX} levels"),
        line: 1 + json[..at].iter().filter(|byte| **byte == b'\n').count(),
        column: 1 + at - line_begin,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: impl AsRef<[u8]>) -> Result<Bytes, NotJson> {
        Document::parse(&Bytes::copy_from_slice(text.as_ref())).map(Document::into_bytes)
    }

    #[test]
    fn documents_are_stored_verbatim_without_surrounding_whitespace() {
        for text in [
            "9007199254740993",
            "1e400",
            "-0.0",
            "1.000000000000000000000000000001",
            r#"{"a":1,"a":2}"#,
            "{ \"b\" : [ ] ,\n\"a\":null }",
            r#""\ud800 lone surrogate, \u0041""#,
            "\"\u{e9}\u{1F600}\"",
            "true",
        ] {
            assert_eq!(parse(text).expect(text), text.as_bytes());
            assert_eq!(parse(format!(" \t\r\n{text}\n ")).expect(text), text.as_bytes());
        }
    }

    #[test]
    fn invalid_json_is_rejected_with_a_position() {
        for text in [
            &b""[..],
            b"  ",
            b"{",
            b"nul",
            b"01",
            b"+1",
            b"NaN",
            b"'a'",
            b"{\"a\":1,}",
            b"[1 2]",
            b"1 2",
            b"{} x",
            b"\"\x01\"",
            b"\"\\x\"",
            b"\"\xff\"",
            b"\xef\xbb\xbf1",
            b"\0",
        ] {
            assert!(parse(text).is_err(), "{text:?}");
        }
        let error = parse("{\n  \"a\": x}").expect_err("x is not a value");
        assert_eq!((error.line, error.column), (2, 8));
        assert_eq!(error.to_string(), "expected value at line 2 column 8");
    }

    #[test]
    fn the_error_names_a_byte_order_mark() {
        for (text, encoding) in [(&b"\xef\xbb\xbf1"[..], "UTF-8"), (b"\xff\xfe1\0", "UTF-16")] {
            let reason = parse(text).expect_err("a BOM is rejected").reason;
            assert!(reason.contains("byte order mark") && reason.ends_with(encoding), "{reason}");
        }
    }

    proptest::proptest! {
        /// `serde_json` is a strict parser when it builds a `Value`.
        #[test]
        fn portable_accepts_exactly_what_a_strict_parser_accepts(
            string in r#"(\\ud83d|\\uDE00|\\u0041|\\\\|\\"|ud800|1e400|é){0,4}"#,
            number in r"-?(0|17|1[0]{306,310})(\.5)?([eE][+-]?(0|2|400))?",
        ) {
            for text in [format!("\"{string}\""), format!("{{\"{string}\": [true, {number}]}}"), number] {
                let is_accepted = serde_json::from_str::<serde_json::Value>(&text).is_ok();
                assert_eq!(Document::portable(text.as_bytes()).map(RawValue::get), is_accepted.then_some(&*text));
                assert!(Document::portable(format!("{text}\n").as_bytes()).is_none());
            }
        }
    }

    #[test]
    fn nesting_is_bounded_and_checked_without_recursion() {
        let nested = |open: &str, inner: &str, close: &str, depth| open.repeat(depth) + inner + &close.repeat(depth);
        for (open, inner, close) in [("[", "", "]"), ("{\"a\":", "1", "}"), ("[0, ", "\"]]\\\"[[\"", "]")] {
            let deepest = nested(open, inner, close, DEPTH_MAX);
            assert_eq!(parse(&deepest).expect("the maximum depth"), deepest);
            // A parser with the usual limit can read a page that contains it.
            let page = format!("{{\"items\":[{{\"value\":{deepest}}}]}}");
            serde_json::from_str::<serde_json::Value>(&page).expect("the limit leaves room for a page");
            for depth in [DEPTH_MAX + 1, 20_000, 100_000] {
                let error = parse(nested(open, inner, close, depth)).expect_err("too deep");
                assert_eq!((error.line, error.column), (1, 1 + DEPTH_MAX * open.len()), "{error}");
            }
        }
        // Sibling brackets, and brackets in strings, do not nest.
        assert!(parse(format!("[{}0]", "[], {}, ".repeat(1000))).is_ok());
        assert!(parse(format!("\"{}\"", "[{\\\"".repeat(1000))).is_ok());
        let error = parse(format!("[\n {}", nested("[", "", "]", DEPTH_MAX) + "]")).expect_err("one too deep");
        assert_eq!((error.line, error.column), (2, 1 + DEPTH_MAX));
    }
}
