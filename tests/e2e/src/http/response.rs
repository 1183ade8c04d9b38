//! A response with its whole body.

use std::io::{self, BufRead};

use ureq::http::{HeaderMap, HeaderName, HeaderValue};

const HEADERS_MAX: usize = 100;

/// An HTTP response.
#[derive(Clone, Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: Vec<u8>,
}

impl Response {
    /// The value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().expect("a header in ASCII"))
    }

    /// The body as text.
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).expect("a body in UTF-8")
    }

    /// The body as JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {:?}", self.text()))
    }

    /// The problem type, if the body is a problem document.
    pub fn problem(&self) -> Option<String> {
        (self.header("content-type")? == "application/problem+json").then_some(())?;
        self.json()["type"].as_str()?.strip_prefix("urn:quorate:problem:").map(str::to_owned)
    }

    /// Reads one complete response from a socket.
    ///
    /// # Errors
    /// If the connection closes or times out first, or if the response is not HTTP.
    pub fn read(stream: &mut impl BufRead) -> io::Result<Self> {
        let mut bytes = Vec::new();
        while !bytes.ends_with(b"\r\n\r\n") {
            if stream.read_until(b'\n', &mut bytes)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut head = httparse::Response::new(&mut headers);
        head.parse(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        let status = head.code.ok_or(io::ErrorKind::InvalidData)?;
        let headers = head.headers.iter().map(|header| {
            let name = HeaderName::try_from(header.name).expect("the parser accepted it");
            (name, HeaderValue::from_bytes(header.value).expect("the parser accepted it"))
        });
        let mut response = Self { status, headers: headers.collect(), body: Vec::new() };
        // No test reads a streamed response here, so every body has a `Content-Length`.
        let length = response.header("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
        response.body.resize(length, 0);
        stream.read_exact(&mut response.body)?;
        Ok(response)
    }
}
