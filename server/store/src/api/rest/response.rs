//! Successful responses and their headers. A failed request gets a [`Problem`](crate::api::problem::Problem).

use axum::body::Body;
use axum::http::{HeaderName, HeaderValue, header};
use axum::response::{IntoResponse, Response};
use quorate::{Bytes, Consistency};
use serde::Serialize;

use crate::service::memory::{Reservation, Reserved};
use crate::service::{Error, ReservedBody, Service};

/// Forbids caching: any write may change the response.
pub(crate) fn uncached(mut response: Response) -> Response {
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// A 200 response with a JSON body.
pub(crate) fn json(body: &impl Serialize) -> Response {
    let mut out = Vec::with_capacity(128);
    write_json(&mut out, body);
    document(out)
}

/// Like [`json`], with the fields of every object in alphabetical order.
pub(crate) fn sorted_json(body: &impl Serialize) -> Response {
    json(&serde_json::json!(body))
}

/// A 200 response with a JSON body that may be large: `write` renders about `len` bytes.
pub(crate) async fn rendered<T: Send + 'static>(
    store: &Service,
    value: Reserved<T>,
    len: impl FnOnce(&T) -> usize,
    write: impl FnOnce(&T, &mut Vec<u8>) + Send + 'static,
) -> Result<Response, Error> {
    let encode = |value: &T, mut out| {
        write(value, &mut out);
        out
    };
    Ok(ReservedBody::mark(document(store.encode(value, len, encode).await?)))
}

/// A response whose body is in memory, and keeps the reservation of what it was made from until it is sent.
pub(crate) fn holding(memory: Option<Reservation>, body: Bytes, respond: impl FnOnce(Bytes) -> Response) -> Response {
    match memory.filter(|memory| memory.bytes() > 0) {
        Some(mut memory) => {
            memory.shrink(body.len());
            memory.force(body.len());
            ReservedBody::mark(respond(Bytes::from_owner(Reserved { value: body, memory: Some(memory) })))
        }
        None => respond(body),
    }
}

pub(crate) fn write_json(out: &mut Vec<u8>, body: &impl Serialize) {
    serde_json::to_writer(out, body).expect("a response has no map with keys other than strings");
}

/// A 200 response with a body that is already JSON.
pub(crate) fn document(body: impl Into<Body>) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], body.into()).into_response()
}

/// Adds the consistency of a read and the store revision that it saw.
pub(crate) fn with_read_headers(mut response: Response, consistency: Consistency, revision: u64) -> Response {
    set_header(&mut response, "quorate-consistency", HeaderValue::from_static(consistency.as_str()));
    set_header(&mut response, "quorate-revision", revision);
    response
}

pub(crate) fn set_header(response: &mut Response, name: &'static str, value: impl Into<HeaderValue>) {
    response.headers_mut().insert(HeaderName::from_static(name), value.into());
}
