//! A client for the REST API of running nodes.

use std::io;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, Method, Request, Response, header};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};

use crate::address::Address;

/// How long to wait for an answer: longer than a node takes for any request except a snapshot.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for the start of a snapshot. The node has to make its state durable before.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(90);
const BODY_BYTES_MAX: usize = 64 << 20;

/// How long a node has to answer before the next one is tried.
const REACH_WITHIN: Duration = Duration::from_secs(3);

/// For an address that takes connections, and ends them without an answer.
pub(crate) const PERHAPS_PEER_PORT: &str = "is this the peer port? --api needs the port of --api-addr";

/// The addresses of the REST API of some nodes of one cluster, at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoints(Vec<Address>);

impl From<Address> for Endpoints {
    fn from(address: Address) -> Self {
        Self(vec![address])
    }
}

impl Endpoints {
    pub(crate) fn new(addresses: Vec<Address>) -> Option<Self> {
        (!addresses.is_empty()).then_some(Self(addresses))
    }

    pub(crate) fn addresses(&self) -> &[Address] {
        &self.0
    }

    /// The first address that answers. If none does, the first of all: a request to it then returns the error.
    pub(crate) async fn reach(&self) -> Address {
        for address in self.0.iter().filter(|_| self.0.len() > 1) {
            if answers(address).await {
                return address.clone();
            }
        }
        self.0[0].clone()
    }

    /// All addresses that answer. If none does, all addresses.
    pub(crate) async fn reachable(&self) -> Vec<Address> {
        let mut reached = Vec::new();
        for address in self.0.iter().filter(|_| self.0.len() > 1) {
            if answers(address).await {
                reached.push(address.clone());
            }
        }
        if reached.is_empty() { self.0.clone() } else { reached }
    }
}

/// Whether a node answers. A connection is not enough: a node that hangs still accepts them.
async fn answers(address: &Address) -> bool {
    let answer = send(address, Method::GET, "/livez", None);
    matches!(timeout(REACH_WITHIN, answer).await, Ok(Ok(_)))
}

/// A request that can be sent several times.
#[derive(Clone, Debug)]
pub(crate) struct Question {
    method: Method,
    target: String,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
    /// Whether the body of a successful answer is read piece by piece.
    is_streamed: bool,
}

impl Question {
    pub(crate) fn new(method: Method, target: impl Into<String>) -> Self {
        Self { method, target: target.into(), headers: Vec::new(), body: Bytes::new(), is_streamed: false }
    }

    pub(crate) fn get(target: impl Into<String>) -> Self {
        Self::new(Method::GET, target)
    }

    /// A write that is applied once, at however many nodes it arrives: it has an `Idempotency-Key`.
    pub(crate) fn once(method: Method, target: impl Into<String>) -> Self {
        Self::new(method, target).header("idempotency-key", format!("{:032x}", rand::random::<u128>()))
    }

    pub(crate) fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    pub(crate) fn body(self, content_type: &str, body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..self }.header("content-type", content_type)
    }

    pub(crate) fn json(self, body: impl Into<Bytes>) -> Self {
        self.body("application/json", body)
    }

    pub(crate) fn streamed(self) -> Self {
        Self { is_streamed: true, ..self }
    }

    pub(crate) fn is_write(&self) -> bool {
        !self.method.is_safe()
    }
}

/// The answer of a node.
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    /// Empty if it is streamed.
    pub(crate) body: Bytes,
    stream: Option<(Address, Incoming)>,
}

impl Answer {
    pub(crate) fn new(status: u16, body: Bytes) -> Self {
        Self { status, headers: HeaderMap::new(), body, stream: None }
    }

    pub(crate) fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Whether the change may have been made, although the answer is an error.
    pub(crate) fn is_unknown(&self) -> bool {
        self.problem()["outcome"] == "unknown"
    }

    /// Whether the node promises that the change was not made. A proxy in front of it promises nothing.
    pub(crate) fn is_not_applied(&self) -> bool {
        self.problem()["outcome"] == "not-applied"
    }

    /// Whether the request failed as it does without a quorum.
    pub(crate) fn lacks_quorum(&self) -> bool {
        ["no-leader", "timeout"].contains(&self.kind().as_str())
    }

    /// The last part of the type of the problem, such as `no-leader`. Empty if the answer is no problem.
    pub(crate) fn kind(&self) -> String {
        let problem = self.problem();
        problem["type"].as_str().and_then(|kind| kind.strip_prefix("urn:quorate:problem:")).unwrap_or("").to_owned()
    }

    /// What went wrong, for people: the detail of a problem, or the whole body.
    pub(crate) fn complaint(&self) -> String {
        let text = String::from_utf8_lossy(&self.body);
        self.problem()["detail"].as_str().unwrap_or_else(|| text.trim()).to_owned()
    }

    /// The next piece of a body that is streamed, or `None` at its end.
    pub(crate) async fn piece(&mut self, within: Duration) -> Result<Option<Bytes>, ClientError> {
        let Some((from, stream)) = &mut self.stream else { return Ok(None) };
        let frame = timeout(within, stream.frame()).await.map_err(|_| ClientError::Timeout(from.clone(), within))?;
        let frame = frame.transpose().map_err(|error| lost(from, &error))?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }

    fn problem(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

/// Why there is no answer. Except after `Unsendable` and `Connect`, the request may have been carried out.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClientError {
    /// No other node would get it either.
    #[error("the request cannot be sent: {0}; a key can have {max} bytes at most", max = quorate_kv::KEY_BYTES_MAX)]
    Unsendable(axum::http::Error),
    #[error("cannot connect to {0}: {1}")]
    Connect(Address, io::Error),
    #[error("no answer from {0}: {1}")]
    Lost(Address, String),
    #[error("no answer from {0} within {seconds} s", seconds = tenths(.1))]
    Timeout(Address, Duration),
    /// The caller failed to take the body of the answer, for instance to write it to a file.
    #[error("{0}")]
    Taken(io::Error),
}

/// Sends one request with a JSON body, or with none, on a connection of its own.
pub(crate) async fn send(
    to: &Address,
    method: Method,
    target: &str,
    body: Option<Vec<u8>>,
) -> Result<Answer, ClientError> {
    ask(to, &Question::new(method, target).json(body.unwrap_or_default()), TIMEOUT).await
}

/// Sends one request on a connection of its own. The time is for all of the answer that is not streamed.
pub(crate) async fn ask(to: &Address, question: &Question, within: Duration) -> Result<Answer, ClientError> {
    let head = Request::builder().method(&question.method).uri(&question.target).header(header::HOST, to.to_string());
    let head = head.header(header::USER_AGENT, concat!("quorate/", env!("CARGO_PKG_VERSION")));
    let head = question.headers.iter().fold(head, |head, (name, value)| head.header(*name, value));
    let request = head.body(Body::from(question.body.clone())).map_err(ClientError::Unsendable)?;
    let deadline = Instant::now() + within;
    let unconnected = |_| ClientError::Connect(to.clone(), io::ErrorKind::TimedOut.into());
    let (mut sender, connection) = timeout_at(deadline, connect(to)).await.map_err(unconnected)??;
    // It ends when the answer is read or dropped.
    tokio::spawn(connection);
    let answered = async {
        let response = sender.send_request(request).await.map_err(|e| lost(to, &e))?;
        read(to, response, question.is_streamed).await
    };
    timeout_at(deadline, answered).await.map_err(|_| ClientError::Timeout(to.clone(), within))?
}

/// Gets a large body, and calls `take` with each piece of it. Returns `Some` if the node answers with an error.
pub(crate) async fn download(
    to: &Address,
    target: &str,
    mut take: impl FnMut(&[u8]) -> io::Result<()>,
) -> Result<Option<Answer>, ClientError> {
    let mut answer = ask(to, &Question::get(target).streamed(), SNAPSHOT_TIMEOUT).await?;
    while let Some(piece) = answer.piece(TIMEOUT).await? {
        take(&piece).map_err(ClientError::Taken)?;
    }
    Ok((!answer.is_success()).then_some(answer))
}

fn tenths(time: &Duration) -> f64 {
    (time.as_secs_f64() * 10.0).round() / 10.0
}

fn lost(to: &Address, error: &dyn std::fmt::Display) -> ClientError {
    ClientError::Lost(to.clone(), error.to_string())
}

async fn read(from: &Address, response: Response<Incoming>, is_streamed: bool) -> Result<Answer, ClientError> {
    let (head, body) = response.into_parts();
    let (body, stream) = match is_streamed && head.status.is_success() {
        true => (Bytes::new(), Some((from.clone(), body))),
        false => (Limited::new(body, BODY_BYTES_MAX).collect().await.map_err(|e| lost(from, &e))?.to_bytes(), None),
    };
    Ok(Answer { status: head.status.as_u16(), headers: head.headers, body, stream })
}

/// Connects. The second result is the connection, which has to be polled to send and receive.
pub(crate) async fn connect(
    to: &Address,
) -> Result<(SendRequest<Body>, http1::Connection<TokioIo<TcpStream>, Body>), ClientError> {
    let opened = async {
        let stream = quorate::inside::tokio::connect(&to.dialled().to_string()).await;
        let stream = stream.map_err(|error| ClientError::Connect(to.clone(), error))?;
        // Requests are small, and there is only one at a time.
        stream.set_nodelay(true).map_err(|error| ClientError::Connect(to.clone(), error))?;
        http1::handshake(TokioIo::new(stream)).await.map_err(|e| lost(to, &e))
    };
    timeout(TIMEOUT, opened).await.map_err(|_| ClientError::Timeout(to.clone(), TIMEOUT))?
}
