//! A blocking client whose errors say whether the request may have taken effect.

use std::io::{self, BufRead, BufReader, Read};
use std::time::Duration;

use ureq::http::{HeaderName, HeaderValue, Request};
use ureq::{Agent, Body, Timeout};

use super::response::Response;

/// Smaller than the default, because every poll of a node opens a connection, which zeroes its buffers.
const BUFFER_BYTES: usize = 32 << 10;

/// Why a request got no response.
#[derive(Debug)]
pub enum SendError {
    /// Connecting failed: no byte of the request was sent.
    NotSent(io::Error),
    /// The connection was lost or timed out after sending began: the request may have taken effect.
    Lost(io::Error),
}

impl From<ureq::Error> for SendError {
    fn from(error: ureq::Error) -> Self {
        match error {
            ureq::Error::Io(error) if error.kind() == io::ErrorKind::ConnectionRefused => Self::NotSent(error),
            ureq::Error::Timeout(Timeout::Connect) => Self::NotSent(io::ErrorKind::TimedOut.into()),
            error => Self::Lost(error.into_io()),
        }
    }
}

/// A client that keeps its connection alive, and never retries a request.
#[derive(Debug)]
pub struct Client {
    port: u16,
    agent: Agent,
}

impl Client {
    /// Creates a client for `port`. The timeout applies to connecting, and to each read and write.
    pub fn new(port: u16, timeout: Duration) -> Self {
        let config = Agent::config_builder()
            // The default is the proxy in the environment.
            .proxy(None)
            .http_status_as_error(false)
            .max_redirects(0)
            .user_agent("")
            .accept("")
            .input_buffer_size(BUFFER_BYTES)
            .output_buffer_size(BUFFER_BYTES)
            // With a global timeout, ureq would start a thread for each request, to resolve the address.
            .timeout_connect(Some(timeout))
            .timeout_per_read(Some(timeout))
            .timeout_per_write(Some(timeout));
        Self { port, agent: config.build().into() }
    }

    /// Sends a request and waits for the response.
    ///
    /// # Errors
    /// See [`SendError`]. The next request opens a new connection.
    pub fn send(&mut self, method: &str, target: &str, body: Option<&[u8]>) -> Result<Response, SendError> {
        self.send_with(method, target, &[], body)
    }

    /// Like [`Self::send`], with headers. They can replace `Host: localhost` and `Content-Type: application/json`.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn send_with(
        &mut self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Result<Response, SendError> {
        let (head, content) = self.start(method, target, headers, body)?.into_parts();
        let mut body = Vec::new();
        content.into_reader().read_to_end(&mut body).map_err(SendError::Lost)?;
        Ok(Response { status: head.status.as_u16(), headers: head.headers, body })
    }

    /// `PUT` with an extra header.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn put_with(&mut self, target: &str, header: (&str, &str), body: &[u8]) -> Result<Response, SendError> {
        self.send_with("PUT", target, &[header], Some(body))
    }

    /// `GET`.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn get(&mut self, target: &str) -> Result<Response, SendError> {
        self.send("GET", target, None)
    }

    /// `GET`, with the body as it arrives.
    ///
    /// # Errors
    /// See [`SendError`].
    pub fn stream(self, target: &str, headers: &[(&str, &str)]) -> Result<impl BufRead + use<>, SendError> {
        Ok(BufReader::new(self.start("GET", target, headers, None)?.into_body().into_reader()))
    }

    fn start(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Result<ureq::http::Response<Body>, ureq::Error> {
        let uri = format!("http://127.0.0.1:{}{target}", self.port);
        let mut request = Request::builder().method(method).uri(uri).header("host", "localhost");
        if let Some(body) = body {
            request = request.header("content-type", "application/json").header("content-length", body.len());
        }
        let mut request = request.body(()).expect("a valid method and target");
        for (name, value) in headers {
            let name = HeaderName::try_from(*name).expect("a valid name");
            request.headers_mut().insert(name, HeaderValue::from_bytes(value.as_bytes()).expect("a valid value"));
        }
        match body {
            Some(body) => self.agent.run(request.map(|()| body)),
            None => self.agent.run(request),
        }
    }
}

/// One `GET` on a new connection.
///
/// # Errors
/// If there is no response.
pub fn get(port: u16, target: &str) -> Result<Response, String> {
    Client::new(port, Duration::from_secs(10)).get(target).map_err(|failure| format!("{failure:?}"))
}
