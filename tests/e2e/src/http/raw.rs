//! Sockets and encoded requests, for tests that control each byte.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The loopback address with `port`.
pub fn localhost(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// Encodes a request.
pub fn request(method: &str, target: &str, body: Option<&[u8]>) -> Vec<u8> {
    let mut bytes = format!("{method} {target} HTTP/1.1\r\nHost: localhost\r\n").into_bytes();
    if let Some(body) = body {
        bytes.extend(format!("Content-Type: application/json\r\nContent-Length: {}\r\n", body.len()).into_bytes());
    }
    bytes.extend(b"\r\n");
    bytes.extend(body.unwrap_or_default());
    bytes
}

/// Adds a header to an encoded request.
pub fn with_header(request: &[u8], (name, value): (&str, &str)) -> Vec<u8> {
    let first = request.iter().position(|byte| *byte == b'\n').expect("a request has a first line") + 1;
    [&request[..first], format!("{name}: {value}\r\n").as_bytes(), &request[first..]].concat()
}

/// Connects, and sets `timeout` as the read and write timeout.
///
/// # Errors
/// If connecting fails.
pub fn connect(address: SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    Ok(stream)
}
