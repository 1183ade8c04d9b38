//! One HTTP connection per node, and whether a failed request may have taken effect.

use std::io::{self, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use e2e::http::{Response, connect, localhost};

/// Why a request got no response.
#[derive(Debug)]
pub enum RequestError {
    /// Connecting failed, so nothing was sent.
    NotSent,
    /// The request may have arrived.
    Lost,
}

/// A connection that is opened on demand.
#[derive(Debug)]
pub struct Connection {
    port: u16,
    stream: Option<BufReader<TcpStream>>,
}

impl Connection {
    pub fn new(port: u16) -> Self {
        Self { port, stream: None }
    }

    /// Sends a request, and waits at most `timeout` for each part of the response.
    pub fn request(
        &mut self,
        method: &str,
        target: &str,
        headers: &[(&str, String)],
        body: Option<&[u8]>,
        timeout: Duration,
    ) -> Result<Response, RequestError> {
        let mut request = format!("{method} {target} HTTP/1.1\r\nHost: localhost\r\n");
        for (name, value) in headers {
            request += &format!("{name}: {value}\r\n");
        }
        if let Some(body) = body {
            request += &format!("Content-Length: {}\r\n", body.len());
        }
        request += "\r\n";
        let request = [request.as_bytes(), body.unwrap_or_default()].concat();
        let mut stream = match self.stream.take().filter(is_open) {
            Some(stream) => stream,
            None => BufReader::new(connect(localhost(self.port), timeout).map_err(|_| RequestError::NotSent)?),
        };
        let response = exchange(&mut stream, &request, timeout).map_err(|_| RequestError::Lost)?;
        if response.header("connection") != Some("close") {
            self.stream = Some(stream);
        }
        Ok(response)
    }
}

fn exchange(stream: &mut BufReader<TcpStream>, request: &[u8], timeout: Duration) -> io::Result<Response> {
    stream.get_ref().set_read_timeout(Some(timeout))?;
    stream.get_ref().set_write_timeout(Some(timeout))?;
    stream.get_mut().write_all(request)?;
    Response::read(stream)
}

/// Whether the connection is still open. With this check, most restarts fail no request.
fn is_open(stream: &BufReader<TcpStream>) -> bool {
    let stream = stream.get_ref();
    let peeked = stream.set_nonblocking(true).and_then(|()| stream.peek(&mut [0]));
    let is_quiet = matches!(peeked, Err(error) if error.kind() == io::ErrorKind::WouldBlock);
    is_quiet && stream.set_nonblocking(false).is_ok()
}
