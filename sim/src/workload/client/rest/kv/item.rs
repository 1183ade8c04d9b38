//! Keys, values and lease ids in JSON. The decoders return `None` if the JSON is not as documented.

use base64::prelude::{BASE64_STANDARD, Engine};
use model::api::ByteString;
use model::api::kv::KeyValue;
use percent_encoding::percent_decode_str;
use serde_json::Value;

/// An item, or the event of a delete. Clients write documents without inner white space, so parsing keeps their bytes.
pub(crate) fn key_value(item: &Value) -> Option<KeyValue> {
    let value = match (item["value_base64"].as_str(), item.get("value")) {
        (Some(base64), _) => BASE64_STANDARD.decode(base64).ok()?.into(),
        (None, Some(document)) => document.to_string().into(),
        (None, None) => ByteString::default(),
    };
    let number = |name: &str| item.get(name).map_or(Some(0), Value::as_i64);
    Some(KeyValue {
        key: decoded(&item["key"])?,
        value,
        create_revision: number("create_revision")?,
        mod_revision: number("mod_revision")?,
        version: number("version")?,
        lease: lease_id(item["lease"].as_str())?,
    })
}

/// The field that carries a value.
pub(super) fn value_field(value: &ByteString) -> (&'static str, Value) {
    match serde_json::from_slice::<Value>(value) {
        Ok(document) if document.to_string().as_bytes() == &**value => ("value", document),
        _ => base64_field(value),
    }
}

pub(super) fn base64_field(value: &ByteString) -> (&'static str, Value) {
    ("value_base64", BASE64_STANDARD.encode(&**value).into())
}

pub(super) fn decoded(key: &Value) -> Option<ByteString> {
    Some(percent_decode_str(key.as_str()?).collect::<Vec<_>>().into())
}

pub(super) fn list_of<T>(json: &Value, decode: impl FnMut(&Value) -> Option<T>) -> Option<Vec<T>> {
    json.as_array()?.iter().map(decode).collect()
}

/// A missing lease is 0.
pub(super) fn lease_id(text: Option<&str>) -> Option<i64> {
    text.map_or(Some(0), |text| Some(u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16)?.cast_signed()))
}

pub(super) fn lease_text(id: i64) -> Option<String> {
    (id != 0).then(|| format!("{id:x}"))
}
