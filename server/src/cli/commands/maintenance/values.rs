//! The values that the maintenance commands parse, send and print.

use axum::http::Method;
use quorate_store::inside::util::units;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::cli::common::{ClientArgs, CmdResult, duration, size};
use crate::client::{self, RestRequest};

/// How a limit of 0 is written.
const NO_LIMIT: &str = "none";

/// Sets the fields that have a value, if any, and returns all settings of the route.
pub(super) async fn read_or_change<T: DeserializeOwned>(
    args: &ClientArgs,
    target: &str,
    fields: &[(&str, Option<u64>)],
) -> CmdResult<T> {
    let mut cluster = args.cluster();
    let current = cluster.fetch(&RestRequest::get(target)).await?;
    let given = fields.iter().filter_map(|(name, value)| Some(((*name).to_owned(), Value::from((*value)?))));
    let changes: Map<_, _> = given.collect();
    if changes.is_empty() {
        return Ok(current);
    }
    // A delayed second attempt could undo a later change.
    cluster
        .fetch_once(&RestRequest::new(Method::PUT, target).json(Value::from(changes).to_string()), client::TIMEOUT)
        .await
}

pub(super) fn size_limit(text: &str) -> Result<u64, String> {
    if text == NO_LIMIT { Ok(0) } else { size(text) }
}

/// Parses a limit into seconds.
pub(super) fn age_limit(text: &str) -> Result<u64, String> {
    // etcd reads a bare number as hours, and the other flags here as seconds.
    if text != "0" && !text.ends_with(char::is_alphabetic) {
        return Err("write a time with its unit, as in 90m, 12h or 7d".to_owned());
    }
    let time = if text == NO_LIMIT { Default::default() } else { duration(text)? };
    if time.subsec_nanos() == 0 { Ok(time.as_secs()) } else { Err("the time must be whole seconds".to_owned()) }
}

pub(super) fn size_limit_text(bytes: u64) -> String {
    if bytes == 0 { NO_LIMIT.to_owned() } else { units::bytes(bytes) }
}

/// Exact, in the largest unit that divides the limit.
pub(super) fn age_limit_text(seconds: u64) -> String {
    let units = [(86_400, "d"), (3600, "h"), (60, "m")];
    let (length, unit) = units.into_iter().find(|(length, _)| seconds.is_multiple_of(*length)).unwrap_or((1, "s"));
    if seconds == 0 { NO_LIMIT.to_owned() } else { format!("{}{unit}", seconds / length) }
}

/// A 64-bit number of the JSON gateway, which writes it as a string and omits it if it is 0.
pub(super) fn gateway_number(value: &Value) -> u64 {
    value.as_str().and_then(|text| text.parse().ok()).unwrap_or(0)
}
