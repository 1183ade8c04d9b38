//! Error responses for requests that are not valid HTTP/1.1.
//!
//! hyper responds to an unparsable head by itself, without a body, and has no hook for that. So [`TrackedSocket`]
//! withholds that response. Once hyper has returned its error, a problem that names the cause is sent instead.

use std::io;
use std::time::SystemTime;

use axum::http::{Method, Request, Version, header};
use axum::response::IntoResponse;
use http_body_util::BodyExt;
use tokio::io::AsyncWriteExt;

use super::connection::TrackedSocket;
use crate::api::problem::{Outcome, Problem, ProblemType};

/// The maximum size of a request head, and the most body bytes read at once.
pub(super) const BUFFER_BYTES_MAX: usize = 64 << 10;

/// A word in hyper's error, which has no kinds to match, and the detail for the client. The first match wins.
const CAUSES: [(&str, &str); 6] = [
    ("method", "the request does not start with a method such as GET; this port is without TLS, so use http:// URLs"),
    (
        "URI",
        "the path or query has a character that is invalid in a URL; percent-encode it: %3C for <, %20 for a space",
    ),
    ("version", "the request line does not end with HTTP/1.1 or HTTP/1.0; if the path has a space, write %20 for it"),
    ("content-length", "Content-Length is not one number; send it once, with the number of bytes in the body"),
    ("transfer-encoding", "Transfer-Encoding must end with chunked, and needs HTTP/1.1; or send Content-Length"),
    ("header", "a header is malformed; write each on one line as Name: value, with no space before the colon"),
];

/// Rejects a request without exactly one host (RFC 9112 §3.2): a proxy and the node could interpret it differently.
pub(super) fn check_host<B>(request: &Request<B>) -> Result<(), Problem> {
    let mut hosts = request.headers().get_all(header::HOST).into_iter();
    let detail = match (hosts.next(), hosts.next()) {
        (None, _) if request.version() != Version::HTTP_11 || is_probe(request) => return Ok(()),
        (None, _) => "the request has no Host header, which HTTP/1.1 demands; add one, such as Host: localhost",
        (Some(host), None) if !host.as_bytes().iter().any(|byte| b", \t".contains(byte)) => return Ok(()),
        (Some(_), _) => "the request names more than one Host; send this header once, with one host in it",
    };
    Err(Problem::invalid(detail))
}

/// Load balancers' probes are often written by hand, and must not make a node appear dead.
fn is_probe<B>(request: &Request<B>) -> bool {
    let first = request.uri().path().split('/').nth(1);
    matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS)
        && matches!(first, Some("" | "livez" | "readyz" | "healthz" | "health"))
}

/// Responds in place of hyper, which failed with `error` and left `unread` in its buffer. Then closes the connection.
pub(super) async fn respond(stream: &mut TrackedSocket, error: &hyper::Error, unread: &[u8]) -> io::Result<()> {
    if !stream.take_suppressed() {
        return Ok(());
    }
    // The method is no longer known.
    let (head, body) = problem(error, unread).with_outcome(Outcome::NotApplied).into_response().into_parts();
    let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
    let status = head.status;
    let date = httpdate::fmt_http_date(SystemTime::now());
    let length = body.len();
    let mut bytes = format!("HTTP/1.1 {status}\r\nconnection: close\r\ndate: {date}\r\n").into_bytes();
    for (name, value) in &head.headers {
        bytes.extend([name.as_ref(), &b": "[..], value.as_bytes(), b"\r\n"].concat());
    }
    bytes.extend([format!("content-length: {length}\r\n\r\n").as_bytes(), &body].concat());
    stream.write_all(&bytes).await?;
    stream.shutdown().await
}

fn problem(error: &hyper::Error, unread: &[u8]) -> Problem {
    let text = error.to_string();
    let kib = BUFFER_BYTES_MAX >> 10;
    if !error.is_parse_too_large() {
        let cause = CAUSES.iter().find(|(word, _)| text.contains(word));
        return Problem::invalid(cause.map_or(text.as_str(), |(_, detail)| detail));
    }
    if text.contains("URI") || (unread.len() >= BUFFER_BYTES_MAX && !unread[..BUFFER_BYTES_MAX].contains(&b'\n')) {
        let detail =
            format!("the path and the query are longer than {kib} KiB; use a shorter key, and send data in the body");
        return ProblemType::UriTooLong.problem(detail);
    }
    let detail = format!(
        "the request has more than 100 headers, or more than {kib} KiB before its body; send fewer or shorter ones"
    );
    ProblemType::HeadersTooLarge.problem(detail)
}
