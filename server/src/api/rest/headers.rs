//! The headers that say what a read has seen.

use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use quorate::Consistency;

/// Says what the read was, and the store's revision that it saw.
pub(crate) fn with_read_headers(mut response: Response, consistency: Consistency, revision: u64) -> Response {
    set_header(&mut response, "quorate-consistency", HeaderValue::from_static(consistency.as_str()));
    set_header(&mut response, "quorate-revision", revision);
    response
}

pub(crate) fn set_header(response: &mut Response, name: &'static str, value: impl Into<HeaderValue>) {
    response.headers_mut().insert(HeaderName::from_static(name), value.into());
}
