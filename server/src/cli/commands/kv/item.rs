//! Decodes key-value pairs from REST responses, and formats them for the terminal.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_store::inside::util::percent;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::escape::one_line;

/// How many characters of a value a table shows.
const CELL_CHARS_MAX: usize = 100;

/// A key-value pair, or an event.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct KvItem {
    /// For an event: `put` or `delete`.
    #[serde(rename = "type")]
    pub(super) kind: String,
    /// Percent-encoded.
    pub(crate) key: String,
    #[serde(deserialize_with = "present")]
    value: Option<Box<RawValue>>,
    value_base64: Option<String>,
    pub(super) create_revision: u64,
    pub(crate) mod_revision: u64,
    pub(crate) lease: Option<String>,
    pub(super) prev: Option<Box<KvItem>>,
}

/// Keeps JSON `null` as a value.
fn present<'de, D: Deserializer<'de>>(json: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::deserialize(json).map(Some)
}

impl KvItem {
    /// Empty if the item has no value.
    pub(crate) fn value(&self) -> Vec<u8> {
        let decoded = || BASE64_STANDARD.decode(self.value_base64.as_deref()?).ok();
        decoded().or_else(|| self.value.as_ref().map(|json| json.get().into())).unwrap_or_default()
    }

    /// The value, truncated for a table.
    pub(super) fn cell(&self) -> String {
        let value = self.value();
        let mut text = one_line(&value[..value.len().min(CELL_CHARS_MAX * 4 + 4)]);
        if let Some((end, _)) = text.char_indices().nth(CELL_CHARS_MAX) {
            text.replace_range(end.., &format!("… ({} bytes)", value.len()));
        }
        text
    }
}

/// The bytes of a percent-encoded key.
pub(crate) fn key_bytes(key: &str) -> Vec<u8> {
    percent::decode(key).unwrap_or_else(|_| key.into())
}

/// A percent-encoded key as display text.
pub(crate) fn key_text(key: &str) -> String {
    one_line(&key_bytes(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_keeps_its_bytes() {
        let value = |json: &str| serde_json::from_str::<KvItem>(json).expect("an item").value();
        assert_eq!(value(r#"{"value": null}"#), b"null");
        assert_eq!(value(r#"{"value": [1.50,  2]}"#), b"[1.50,  2]");
        assert_eq!(value(r#"{"value_base64": "/wA="}"#), b"\xff\0");
    }

    #[test]
    fn long_value_is_truncated_at_a_character_boundary() {
        let item: KvItem = serde_json::from_str(&format!(r#"{{"value": "{}"}}"#, "é".repeat(500))).expect("an item");
        assert_eq!(item.cell(), format!("\"{}… (1002 bytes)", "é".repeat(99)));
    }
}
