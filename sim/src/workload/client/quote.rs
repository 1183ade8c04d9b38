//! Quotes a JSON body in a violation, with its keys and values as text instead of base64.

use base64::prelude::{BASE64_STANDARD, Engine};
use model::api::ByteString;
use model::text::list;
use serde_json::Value;

/// The fields that have base64, by the ends of their paths.
const REST_BYTES: &[&str] = &["/value_base64"];
const GATEWAY_BYTES: &[&str] = &["/key", "/keys", "/value", "/range_end", "/blob", "/leader/name"];

/// A body of the REST API.
pub(super) fn rest(json: &Value) -> String {
    quote(json, "", REST_BYTES)
}

/// A body of the REST API that may not be JSON.
pub(super) fn rest_body(body: &[u8]) -> String {
    serde_json::from_slice(body).map_or_else(|_| String::from_utf8_lossy(body).into_owned(), |json| rest(&json))
}

/// A message of etcd's JSON gateway.
pub(super) fn gateway(json: &Value) -> String {
    quote(json, "", GATEWAY_BYTES)
}

fn quote(json: &Value, path: &str, encoded: &[&str]) -> String {
    match json {
        Value::Object(fields) => {
            let field = |(name, value)| format!("{name}: {}", quote(value, &format!("{path}/{name}"), encoded));
            format!("({})", Vec::from_iter(fields.iter().map(field)).join(", "))
        }
        Value::Array(items) => format!("({})", list(items.iter().map(|item| quote(item, path, encoded)))),
        Value::String(text) if encoded.iter().any(|end| path.ends_with(end)) => match BASE64_STANDARD.decode(text) {
            Ok(bytes) => ByteString::from(bytes).to_string(),
            Err(_) => format!("{json}, which is not base64"),
        },
        _ => json.to_string(),
    }
}
