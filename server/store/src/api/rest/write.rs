//! What all REST writes share: the body, `Idempotency-Key`, and the outcome of a failure.

use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Uri, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use quorate_core::probe;
use serde::Deserialize;

use super::body::{is_raw, parse_json, read_body};
use super::precondition;
use crate::api::problem::Problem;
use crate::service::Idempotency;

const KEY_BYTES_MAX: usize = 255;

/// A write request with its complete body.
pub(crate) struct RestWrite {
    pub(crate) uri: Uri,
    pub(crate) body: Bytes,
    pub(crate) idempotency: Idempotency,
}

impl RestWrite {
    /// Reads a request that must not have precondition headers.
    pub(crate) async fn read(request: Request, bytes_max: usize) -> Result<Self, Problem> {
        let (head, body) = request.into_parts();
        precondition::check_none(&head.headers).map_err(Problem::for_write)?;
        Self::new(head, read_body(body, bytes_max).await?)
    }

    /// For a request whose preconditions the caller has parsed.
    pub(crate) fn new(head: Parts, body: Bytes) -> Result<Self, Problem> {
        let idempotency = key(&head.headers).map_err(Problem::for_write)?.map_or_else(Idempotency::default, |key| {
            let target = head.uri.path_and_query().map_or("", |target| target.as_str());
            let kind = if is_raw(&head.headers) { "bytes" } else { "JSON" };
            let request = [head.method.as_str().as_bytes(), target.as_bytes(), kind.as_bytes(), &body];
            let conditions =
                [("if-match", header::IF_MATCH), ("if-none-match", header::IF_NONE_MATCH)].map(|(text, name)| {
                    head.headers.get_all(name).into_iter().flat_map(|tags| [text.as_bytes(), tags.as_bytes()])
                });
            Idempotency::new(key, request.into_iter().chain(conditions.into_iter().flatten()))
        });
        Ok(Self { uri: head.uri, body, idempotency })
    }

    /// The body as JSON. An error shows the `example`.
    pub(crate) fn json<'a, T: Deserialize<'a>>(&'a self, example: &str) -> Result<T, Problem> {
        parse_json(&self.body, example)
    }

    /// Marks a replayed response, and sets the outcome of a failure.
    pub(crate) fn respond(&self, result: Result<Response, Problem>) -> Result<Response, Problem> {
        let result = result.map_err(Problem::for_write);
        if self.idempotency.is_replayed() { Ok(replayed(result.into_response())) } else { result }
    }
}

/// Marks a response as replayed from an earlier request.
pub(super) fn replayed(mut response: Response) -> Response {
    response.headers_mut().insert("idempotency-replayed", HeaderValue::from_static("true"));
    response
}

/// The IETF draft quotes the key, but most clients do not. Both forms are equivalent.
fn key(headers: &HeaderMap) -> Result<Option<&[u8]>, Problem> {
    let mut lines = headers.get_all("idempotency-key").iter().map(HeaderValue::as_bytes);
    let Some(line) = lines.next() else { return Ok(None) };
    let key = line.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\"")).unwrap_or(line);
    probe!("limit: an idempotency key is exactly at its limit", key.len() == KEY_BYTES_MAX);
    probe!("limit: an idempotency key is above its limit", key.len() > KEY_BYTES_MAX);
    if lines.next().is_some() || !(1..=KEY_BYTES_MAX).contains(&key.len()) {
        let detail = format!("send one Idempotency-Key, of 1 to {KEY_BYTES_MAX} bytes: a random UUID, for example");
        return Err(Problem::invalid(detail));
    }
    Ok(Some(key))
}
