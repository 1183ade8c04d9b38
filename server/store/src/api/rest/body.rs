//! Reads and parses request bodies, within a size limit.

use std::error::Error as _;

use axum::body::{Body, HttpBody};
use axum::http::{HeaderMap, header};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use quorate_core::probe;
use quorate_kv::Document;
use serde::Deserialize;

use crate::api::problem::{BodyReadError, Problem};

/// Reads the whole body of a write. An excessive `Content-Length` is rejected before anything is read, and before `100
/// Continue` is sent.
pub(crate) async fn read_body(body: Body, bytes_max: usize) -> Result<Bytes, Problem> {
    let body = collect(body, bytes_max).await.map_err(Problem::for_write)?;
    probe!("limit: a REST body is exactly at its limit", body.len() == bytes_max);
    Ok(body)
}

/// Whether the body is raw bytes rather than JSON.
pub(crate) fn is_raw(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.as_bytes().split(|byte| *byte == b';').next());
    kind.is_some_and(|kind| kind.trim_ascii().eq_ignore_ascii_case(b"application/octet-stream"))
}

/// Rejects a partial or compressed body, which would replace the whole value (RFC 9110 §14.5).
pub(crate) fn check_whole(headers: &HeaderMap) -> Result<(), Problem> {
    let is_compressed = headers.get_all(header::CONTENT_ENCODING).iter().any(|coding| {
        let coding = String::from_utf8_lossy(coding.as_bytes()).to_ascii_lowercase();
        ["gzip", "deflate", "br", "zstd", "compress"].iter().any(|name| coding.contains(name))
    });
    if headers.contains_key(header::CONTENT_RANGE) {
        Err(Problem::invalid("a value is written whole; send all of it, without Content-Range"))
    } else if is_compressed {
        Err(Problem::invalid("a body cannot be compressed; send it as it is, without Content-Encoding"))
    } else {
        Ok(())
    }
}

/// Parses a body as a JSON object. An error shows the `example`.
pub(crate) fn parse_json<'a, T: Deserialize<'a>>(body: &'a Bytes, example: &str) -> Result<T, Problem> {
    let invalid = |why: &str| Problem::invalid(format!("{why}; the body must be {example}")).for_write();
    // serde would accept an array as the fields in order.
    if body.trim_ascii_start().starts_with(b"[") {
        return Err(invalid("this is an array, not an object"));
    }
    serde_json::from_slice(body).map_err(|error| {
        // `Document::parse` reports a byte order mark by name.
        let why = Document::parse(body).err().filter(|_| error.is_syntax());
        invalid(&why.map_or(error.to_string(), |why| why.to_string()))
    })
}

/// Collects the body in one buffer, since each small piece would keep a larger buffer alive.
async fn collect(mut body: Body, bytes_max: usize) -> Result<Bytes, Problem> {
    let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    if announced > bytes_max {
        probe!("limit: a REST body is above its limit");
        return Err(Problem::too_large("the value", bytes_max));
    }
    let mut collected = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame =
            frame.map_err(|error| match error.source().and_then(|source| source.downcast_ref::<BodyReadError>()) {
                Some(cause) => Problem::from(*cause),
                None => Problem::invalid(format!("the body could not be read: {error}")),
            })?;
        let Ok(piece) = frame.into_data() else { continue };
        if piece.len() > bytes_max - collected.len() {
            return Err(Problem::too_large("the value", bytes_max));
        }
        // Most bodies arrive in one piece, which is returned without a copy.
        if collected.is_empty() && body.is_end_stream() {
            return Ok(piece);
        }
        if collected.is_empty() {
            collected.reserve(announced.max(piece.len()));
        }
        collected.extend_from_slice(&piece);
    }
    Ok(collected.freeze())
}
