//! Conversions between the service's types and HTTP messages, which the REST API and etcd's API share.

use axum::http::{HeaderMap, Request, header};
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::Credentials;
use super::origin::ClientOrigin;

/// A message up to this size needs no reservation: that of its stream or its connection covers it.
pub(crate) const SMALL_BYTES: usize = 4 << 10;

impl Credentials {
    /// etcd's clients send a token as `token`, or as `authorization` without a scheme.
    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        let value = headers
            .get(header::AUTHORIZATION)
            .or_else(|| headers.get(const { header::HeaderName::from_static("token") }))?;
        let text = String::from_utf8_lossy(value.as_bytes());
        let (scheme, rest) = text.split_once(' ').map_or(("", text.trim()), |(scheme, rest)| (scheme, rest.trim()));
        let basic = scheme.eq_ignore_ascii_case("basic").then(|| String::from_utf8(STANDARD.decode(rest).ok()?).ok());
        Some(match basic.flatten().as_ref().and_then(|pair| pair.split_once(':')) {
            Some((name, password)) => Self::Password { name: name.to_owned(), password: password.to_owned() },
            None if rest.is_empty() => return None,
            None => Self::Token(rest.to_owned()),
        })
    }
}

impl ClientOrigin {
    pub(crate) fn of<B>(request: &Request<B>) -> Self {
        request.extensions().get().cloned().unwrap_or_default()
    }
}

/// An extension of a response whose messages hold their memory reservations until they are sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReservedBody;

impl ReservedBody {
    pub(crate) fn mark(mut response: Response) -> Response {
        response.extensions_mut().insert(Self);
        response
    }
}
