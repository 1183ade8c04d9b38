//! The operations of a burst as REST requests over HTTP/1.1, each on its own connection.

use std::future::pending;

use quorate_sim::platform::SimStream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::plan::{Behaviour, Operation, STORED_KEYS, value_of};

const HEADERS: &str = "Host: localhost\r\nConnection: close\r\nContent-Type: application/octet-stream\r\n";

pub(super) async fn call(mut stream: SimStream, operation: &Operation, behaviour: Behaviour) -> Result<(), String> {
    let mut request = encode(operation);
    if behaviour == Behaviour::StopsSending {
        request.truncate(request.len() / 2);
    }
    stream.write_all(&request).await.map_err(|error| error.to_string())?;
    if behaviour == Behaviour::StopsReading {
        pending::<()>().await;
    }
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.map_err(|error| error.to_string())?;
    let is_right = match operation {
        Operation::Get { key, bytes } => response.ends_with(&value_of(key, *bytes)),
        Operation::List { bytes, .. } => response.len() > STORED_KEYS * bytes && response.ends_with(b"\"next\":null}"),
        _ => response.ends_with(b"}"),
    };
    if response.starts_with(b"HTTP/1.1 200") && is_right {
        return Ok(());
    }
    let start = String::from_utf8_lossy(&response[..response.len().min(500)]);
    Err(format!("a response of {} bytes: {start:?}", response.len()))
}

fn encode(operation: &Operation) -> Vec<u8> {
    match operation {
        Operation::Put { key, bytes, is_chunked } => {
            let (framing, end) = if *is_chunked {
                (format!("Transfer-Encoding: chunked\r\n\r\n{bytes:x}\r\n"), "\r\n0\r\n\r\n")
            } else {
                (format!("Content-Length: {bytes}\r\n\r\n"), "")
            };
            let head = format!("PUT /kv/{key} HTTP/1.1\r\n{HEADERS}{framing}");
            [head.as_bytes(), &value_of(key, *bytes), end.as_bytes()].concat()
        }
        Operation::Get { key, .. } => format!("GET /kv/{key} HTTP/1.1\r\n{HEADERS}\r\n").into_bytes(),
        Operation::List { .. } => format!("GET /kv?prefix=stored/ HTTP/1.1\r\n{HEADERS}\r\n").into_bytes(),
        _ => unreachable!("it is drawn only for gRPC"),
    }
}
