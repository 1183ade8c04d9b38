//! Keys, values and lease ids in JSON.
//!
//! A key is percent-encoded, ready for a path. A value is embedded byte for byte as JSON. A value that is not JSON, or
//! that common parsers reject, goes into `value_base64`, so that it cannot make a whole response unreadable. A document
//! with surrounding whitespace has both fields.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use quorate_kv::api::KeyValue;
use quorate_kv::{Document, KEY_BYTES_MAX};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use crate::api::problem::{Problem, ProblemType};
use crate::util::percent;
pub(crate) use crate::util::prefix::{prefix_bounds, prefix_range};
pub(crate) use crate::util::units::lease_text;

pub(super) const LEASE_ID_RULE: &str =
    "the id of a lease has 1 to 16 hexadecimal digits, such as 694d77aa9e38260f, and is not 0";

/// A key-value pair in a response. Serialize it directly: a `serde_json::Value` would alter the document.
#[derive(Serialize)]
pub struct KvJson<'a> {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    create_revision: i64,
    mod_revision: i64,
    version: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
}

impl<'a> KvJson<'a> {
    pub fn of(kv: &'a KeyValue) -> Self {
        let value = Document::portable(kv.value.trim_ascii());
        let is_exact = value.is_some_and(|value| value.get().len() == kv.value.len());
        Self { value, value_base64: (!is_exact).then(|| STANDARD.encode(&kv.value)), ..Self::without_value(kv) }
    }

    /// For a message that goes through [`one_line`], which changes a document with line breaks.
    pub(crate) fn on_one_line(kv: &'a KeyValue) -> Self {
        let mut item = Self::of(kv);
        if kv.value.contains(&b'\n') || kv.value.contains(&b'\r') {
            item.value_base64.get_or_insert_with(|| STANDARD.encode(&kv.value));
        }
        item
    }

    pub(crate) fn without_value(kv: &KeyValue) -> Self {
        let KeyValue { create_revision, mod_revision, version, lease, .. } = *kv;
        let key = percent::encode(&kv.key);
        let lease = (lease != 0).then(|| lease_text(lease));
        Self { key, value: None, value_base64: None, create_revision, mod_revision, version, lease }
    }
}

/// Replaces line breaks in JSON with spaces. They occur only between tokens, so the meaning is unchanged.
pub(crate) fn one_line(json: &mut [u8]) {
    for byte in json.iter_mut().filter(|byte| matches!(byte, b'\n' | b'\r')) {
        *byte = b' ';
    }
}

/// Decodes and validates a percent-encoded key.
pub(crate) fn key(encoded: &str) -> Result<Bytes, Problem> {
    checked_key(decode(encoded)?)
}

/// Like [`key`], but the result may be empty.
pub(crate) fn prefix(encoded: &str) -> Result<Bytes, Problem> {
    if encoded.is_empty() { Ok(Bytes::new()) } else { key(encoded) }
}

pub(super) fn decode(encoded: &str) -> Result<Vec<u8>, Problem> {
    percent::decode(encoded).map_err(|error| ProblemType::InvalidKey.problem(error.to_string()))
}

pub(super) fn checked_key(key: impl Into<Vec<u8>>) -> Result<Bytes, Problem> {
    checked_len("the key", key.into(), KEY_BYTES_MAX)
}

/// Checks that a key or a lock name is neither empty nor too long.
pub(super) fn checked_len(what: &str, name: Vec<u8>, bytes_max: usize) -> Result<Bytes, Problem> {
    match name.len() {
        0 => Err(ProblemType::InvalidKey.problem(format!("{what} is empty"))),
        len if len > bytes_max => Err(Problem::too_large(what, bytes_max)),
        _ => Ok(name.into()),
    }
}

/// The bytes of the fields `value` and `value_base64`; `None` if there is neither.
pub(crate) fn value(json: Option<&RawValue>, base64: Option<&str>) -> Result<Option<Bytes>, Problem> {
    match (json, base64) {
        (None, None) => Ok(None),
        (Some(_), Some(_)) => Err(Problem::invalid("there is both a value and a value_base64; send one of them")),
        (Some(json), None) => Document::parse(&Bytes::copy_from_slice(json.get().as_bytes()))
            .map(|document| Some(document.into_bytes()))
            .map_err(|error| Problem::invalid(format!("value: {}; send it as value_base64", error.reason))),
        (None, Some(base64)) => STANDARD
            .decode(base64)
            .map(|bytes| Some(bytes.into()))
            .map_err(|error| Problem::invalid(format!("value_base64 must be standard base64, with padding: {error}"))),
    }
}

/// For `deserialize_with` together with `default`: a `null` field counts as present.
pub(crate) fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Option<T>, D::Error> {
    T::deserialize(from).map(Some)
}

/// Parses a lease id, which is never 0.
pub fn lease_id(text: &str) -> Result<i64, Problem> {
    let digits = Some(text).filter(|text| text.len() <= 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit()));
    let id = digits.and_then(|digits| u64::from_str_radix(digits, 16).ok()).filter(|id| *id != 0);
    id.map(u64::cast_signed).ok_or_else(|| Problem::invalid(LEASE_ID_RULE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lease_id_round_trips_through_text() {
        for id in [1, i64::MAX, -1, i64::MIN] {
            assert_eq!(lease_id(&lease_text(id)).ok(), Some(id));
        }
        assert_eq!(lease_id("Ff").ok(), Some(255));
        assert!(["", "0", "+1", "-1", "0x1", "00000000000000001"].iter().all(|text| lease_id(text).is_err()));
    }
}
