//! etcd's raftexample: raw values under any path. `POST` and `DELETE` of a node's number add and remove the member.
//!
//! A key is the undecoded request target without its leading slash. A text value is stored as a JSON string, so that
//! the REST API can read it. Other bytes are stored as `{"bytes":"…"}`, in hexadecimal.

use std::fmt::Write as _;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::handler::Handler;
use axum::http::{Method, StatusCode, Uri, header};
use axum::response::{AppendHeaders, IntoResponse, Response};
use bytes::Bytes;
use quorate::MemberError;
use quorate_kv::{Document, KvCommand, PutCommand};
use serde::{Deserialize, Serialize};

use super::{add_voter, read, sniffed_response, write};
use crate::api::problem::Problem;
use crate::api::rest::api::{RestApi, RestResult};
use crate::api::rest::body::read_body;
use crate::api::rest::item::checked_key;
use crate::service::{Authz, RootCheck};
use crate::util::address::Address;

pub(super) fn router(api: &RestApi) -> Router {
    let keys = api.auth(Authz::Permission, handle);
    let members = api.auth(Authz::Root(RootCheck::Quorum), handle);
    Router::new().fallback(move |request: Request| match *request.method() {
        Method::POST | Method::DELETE => members.call(request, ()),
        _ => keys.call(request, ()),
    })
}

async fn handle(State(api): State<RestApi>, method: Method, uri: Uri, body: Body) -> RestResult {
    let target = uri.path_and_query().map_or("/", |target| target.as_str());
    let key = target.strip_prefix('/').unwrap_or(target);
    match method {
        Method::PUT => put(&api, key, body).await,
        Method::GET => match read(&api.store, &checked_key(key)?).await? {
            Some(document) => Ok(sniffed_response(decode_value(&document))),
            None => Ok(go_error(StatusCode::NOT_FOUND, "Failed to GET")),
        },
        Method::POST => add(&api, key, body).await,
        Method::DELETE => match number(key) {
            Some(id) => match api.store.node().remove_member(&id, false).await {
                // A retry succeeds: the member is already removed.
                Ok(_) | Err(MemberError::NotFound(_)) => Ok(StatusCode::NO_CONTENT.into_response()),
                Err(error) => Err(error.into()),
            },
            None => Ok(go_error(StatusCode::BAD_REQUEST, "Failed on DELETE")),
        },
        _ => {
            let allowed = AppendHeaders(["PUT", "GET", "POST", "DELETE"].map(|method| (header::ALLOW, method)));
            Ok((allowed, go_error(StatusCode::METHOD_NOT_ALLOWED, "Method not allowed")).into_response())
        }
    }
}

async fn put(api: &RestApi, key: &str, body: Body) -> RestResult {
    let key = checked_key(key).map_err(Problem::for_write)?;
    let value = read_body(body, api.limits.value_bytes_max).await?;
    write(&api.store, &KvCommand::Put(PutCommand::document(key, encode_value(&value), None))).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// The node need not be running: it joins by itself when started with --join. In that case nothing is committed now.
async fn add(api: &RestApi, key: &str, body: Body) -> RestResult {
    let url = read_body(body, api.limits.value_bytes_max).await?;
    let url = std::str::from_utf8(&url).ok().and_then(|url| url.trim().parse::<Address>().ok());
    let (Some(id), Some(url)) = (number(key), url.filter(Address::is_dialable)) else {
        return Ok(go_error(StatusCode::BAD_REQUEST, "Failed on POST"));
    };
    match add_voter(api.store.node(), id, &url).await {
        Ok(()) => {}
        Err(MemberError::Unreachable(why)) => {
            tracing::info!(%why, "the new node does not run yet: it joins by itself when it is started with --join")
        }
        Err(error) => return Err(error.into()),
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Parses a node's number, which is its name. As in Go, 02 and 0x2 are 2.
fn number(text: &str) -> Option<String> {
    let digits = |prefixes: [&str; 2]| prefixes.iter().find_map(|prefix| text.strip_prefix(prefix));
    let number = match (digits(["0x", "0X"]), digits(["0b", "0B"]), digits(["0o", "0O"])) {
        (Some(hex), ..) => u64::from_str_radix(hex, 16),
        (_, Some(binary), _) => u64::from_str_radix(binary, 2),
        (.., Some(octal)) => u64::from_str_radix(octal, 8),
        _ => text.parse(),
    };
    number.ok().map(|number| number.to_string())
}

/// An error in the format of Go's `http.Error`.
fn go_error(status: StatusCode, text: &str) -> Response {
    let headers = [(header::CONTENT_TYPE, "text/plain; charset=utf-8"), (header::X_CONTENT_TYPE_OPTIONS, "nosniff")];
    (status, headers, format!("{text}\n")).into_response()
}

/// Bytes that are not text.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct HexBytes {
    bytes: String,
}

fn encode_value(value: &[u8]) -> Document {
    let json = match std::str::from_utf8(value) {
        Ok(text) => serde_json::to_vec(text),
        Err(_) => {
            let mut bytes = String::with_capacity(2 * value.len());
            for byte in value {
                write!(bytes, "{byte:02x}").expect("writing to a String cannot fail");
            }
            serde_json::to_vec(&HexBytes { bytes })
        }
    };
    let json = json.expect("strings are always JSON").into();
    Document::parse(&json).expect("serde_json writes JSON")
}

/// The inverse of [`encode_value`]. A document written through the REST API is returned unchanged.
fn decode_value(document: &Bytes) -> Bytes {
    if let Ok(text) = serde_json::from_slice::<String>(document) {
        return text.into();
    }
    let hexadecimal = serde_json::from_slice::<HexBytes>(document).ok();
    let bytes = hexadecimal.filter(|raw| raw.bytes.is_ascii() && raw.bytes.len() % 2 == 0).and_then(|raw| {
        let pairs = (0..raw.bytes.len()).step_by(2);
        pairs.map(|at| u8::from_str_radix(&raw.bytes[at..at + 2], 16).ok()).collect::<Option<Vec<u8>>>()
    });
    bytes.map_or_else(|| document.clone(), Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_value_round_trips() {
        for value in
            [&b""[..], b"foo", b"\"quoted\"\n\0", b"{\"bytes\":\"00\"}", b"\xff\x00\x80", "é\u{1F600}".as_bytes()]
        {
            assert_eq!(decode_value(&encode_value(value).bytes()), value);
        }
        assert_eq!(decode_value(&Bytes::from_static(b"{\"a\": 1}")), "{\"a\": 1}");
        assert_eq!(decode_value(&Bytes::from_static(b"{\"bytes\":\"+1\"}")), "\x01");
    }

    #[test]
    fn node_numbers_parse_as_in_go() {
        for (text, number_of) in [("2", Some("2")), ("0x1F", Some("31")), ("0b11", Some("3")), ("0o7", Some("7"))] {
            assert_eq!(number(text).as_deref(), number_of);
        }
        for text in ["", "-1", "n2", "0x", "18446744073709551616"] {
            assert_eq!(number(text), None, "{text}");
        }
    }
}
