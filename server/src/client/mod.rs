//! The HTTP and gRPC client with which commands reach running nodes. Failover is in `cli::common`.

mod auth;
mod endpoint;
mod error;
mod gateway;
mod grpc;
mod handshake;
mod secret;

use std::io;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, header};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use quorate_store::inside::util::address::Address;
use quorate_store::inside::util::url::Url;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};

pub(crate) use self::auth::{AuthMethod, CertFiles, ClientAuth, ClientCredentials, PasswordSource};
pub(crate) use self::endpoint::Endpoint;
pub(crate) use self::error::ClientError;
pub(crate) use self::grpc::{GrpcCall, GrpcChannel, RpcResult, with_timeout};
pub(crate) use self::secret::Secret;

/// How long to wait for a response: longer than a node takes for any request except a snapshot.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for the task of a failed connection to end.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(100);
const BODY_BYTES_MAX: usize = 64 << 20;
/// The start of every path of etcd's JSON gateway.
const GATEWAY: &str = "/v3/";

/// How long a node has to respond to a probe before the next one is tried.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The hint for an address that accepts connections and closes them without a response.
pub(crate) const PEER_PORT_HINT: &str = "is this the peer port? --api needs the port of --api-addr";

type ClientResult<T> = Result<T, ClientError>;

/// The REST API addresses of one or more nodes of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoints(Vec<Endpoint>);

impl From<Address> for Endpoints {
    fn from(address: Address) -> Self {
        Self(vec![address.into()])
    }
}

impl Endpoints {
    pub(crate) fn new(urls: Vec<Url>, credentials: ClientCredentials) -> Option<Self> {
        let auth = ClientAuth::new(credentials);
        (!urls.is_empty()).then(|| Self(urls.into_iter().map(|url| Endpoint::new(url, auth.clone())).collect()))
    }

    pub(crate) fn only(node: &Endpoint) -> Self {
        Self(vec![node.clone()])
    }

    pub(crate) fn addresses(&self) -> &[Endpoint] {
        &self.0
    }

    /// The first address that responds, or else the first address: a request to it then returns the error.
    pub(crate) async fn first_reachable(&self) -> Endpoint {
        for address in self.0.iter().filter(|_| self.0.len() > 1) {
            if probe(address).await.is_ok() {
                return address.clone();
            }
        }
        self.0[0].clone()
    }

    /// The first node that is ready, or else [`first_reachable`](Self::first_reachable). A node that waits to join
    /// responds, but knows neither members nor data.
    pub(crate) async fn first_ready(&self) -> Endpoint {
        let mut reachable = None;
        for address in self.0.iter().filter(|_| self.0.len() > 1) {
            match send(address, &RestRequest::get("/readyz").anonymous(), PROBE_TIMEOUT).await {
                Ok(response) if response.is_success() => return address.clone(),
                Ok(_) => reachable = reachable.or(Some(address)),
                Err(_) => {}
            }
        }
        reachable.unwrap_or(&self.0[0]).clone()
    }

    /// All addresses that respond, or else all addresses.
    pub(crate) async fn reachable(&self) -> Vec<Endpoint> {
        let mut reached = Vec::new();
        for address in self.0.iter().filter(|_| self.0.len() > 1) {
            if probe(address).await.is_ok() {
                reached.push(address.clone());
            }
        }
        if reached.is_empty() { self.0.clone() } else { reached }
    }
}

/// Checks that a node responds. Connecting is not enough: a hung node still accepts connections.
pub(crate) async fn probe(address: &Endpoint) -> ClientResult<()> {
    send(address, &RestRequest::get("/livez").anonymous(), PROBE_TIMEOUT).await.map(drop)
}

/// A request that can be sent several times. It has no `Debug`: its body may be a password.
#[derive(Clone)]
pub(crate) struct RestRequest {
    method: Method,
    target: String,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
    /// Whether the body of a successful response is streamed.
    is_streamed: bool,
    is_anonymous: bool,
    is_write: bool,
}

impl RestRequest {
    pub(crate) fn new(method: Method, target: impl Into<String>) -> Self {
        let is_write = !method.is_safe();
        Self {
            method,
            target: target.into(),
            headers: Vec::new(),
            body: Bytes::new(),
            is_streamed: false,
            is_anonymous: false,
            is_write,
        }
    }

    pub(crate) fn get(target: impl Into<String>) -> Self {
        Self::new(Method::GET, target)
    }

    /// A call of etcd's JSON gateway, for an operation that has no REST route. Its errors arrive as problems.
    pub(crate) fn gateway(method: &str, body: &serde_json::Value) -> Self {
        Self::new(Method::POST, format!("{GATEWAY}{method}")).json(body.to_string())
    }

    /// A write with an `Idempotency-Key`: it is applied once, however many nodes receive it.
    pub(crate) fn idempotent(method: Method, target: impl Into<String>) -> Self {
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

    /// For a route that needs no authentication: neither prompts for nor sends a password.
    pub(crate) fn anonymous(self) -> Self {
        Self { is_anonymous: true, ..self }
    }

    /// Marks a POST whose unknown outcome does not matter.
    pub(crate) fn read_only(self) -> Self {
        Self { is_write: false, ..self }
    }

    /// The `Authorization` header. The first call may prompt for a password, so make it before starting a timeout.
    pub(crate) async fn authorization(&self, to: &Endpoint) -> Result<Option<HeaderValue>, ClientError> {
        if self.is_anonymous { Ok(None) } else { to.authorization().await }
    }

    pub(crate) fn is_write(&self) -> bool {
        self.is_write
    }
}

/// The response of a node.
pub(crate) struct RestResponse {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    /// Empty if the body is streamed.
    pub(crate) body: Bytes,
    stream: Option<(Address, Incoming)>,
}

impl RestResponse {
    pub(crate) fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Whether a write was applied, even if its response was too large to cache. Older nodes then send no `outcome`.
    pub(crate) fn is_applied(&self) -> bool {
        self.is_success() || self.kind() == "answer-not-kept"
    }

    /// Whether the write may have been applied despite the error.
    pub(crate) fn is_outcome_unknown(&self) -> bool {
        self.problem()["outcome"] == "unknown"
    }

    /// Whether the node guarantees that the write was not applied. An error from a proxy guarantees nothing.
    pub(crate) fn is_not_applied(&self) -> bool {
        self.problem()["outcome"] == "not-applied"
    }

    /// Whether the login rate limit rejected the request. The failed logins may be those of other clients.
    pub(crate) fn is_throttled(&self) -> bool {
        self.kind() == "too-many-logins"
    }

    /// Whether the error is typical of a lost quorum.
    pub(crate) fn lacks_quorum(&self) -> bool {
        ["no-leader", "timeout"].contains(&self.kind().as_str())
    }

    /// The last part of the problem type, such as `no-leader`. Empty if the response is not a problem.
    pub(crate) fn kind(&self) -> String {
        let problem = self.problem();
        problem["type"].as_str().and_then(|kind| kind.strip_prefix("urn:quorate:problem:")).unwrap_or("").to_owned()
    }

    /// The error message: the problem's detail, or the whole body.
    pub(crate) fn detail(&self) -> String {
        let text = String::from_utf8_lossy(&self.body);
        self.problem()["detail"].as_str().unwrap_or_else(|| text.trim()).to_owned()
    }

    /// The next chunk of a streamed body, or `None` at its end.
    pub(crate) async fn next_chunk(&mut self, limit: Duration) -> Result<Option<Bytes>, ClientError> {
        let Some((from, stream)) = &mut self.stream else { return Ok(None) };
        let frame = timeout(limit, stream.frame()).await.map_err(|_| ClientError::Timeout(from.clone(), limit))?;
        let frame = frame.transpose().map_err(|error| disconnected(from, &error))?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }

    /// Ignores successful responses, because a stored value may look like a problem.
    fn problem(&self) -> serde_json::Value {
        if self.is_success() { serde_json::Value::Null } else { serde_json::from_slice(&self.body).unwrap_or_default() }
    }
}

/// Sends one request with an optional JSON body on a new connection.
pub(crate) async fn send_json(
    to: &Endpoint,
    method: Method,
    target: &str,
    body: Option<Vec<u8>>,
) -> Result<RestResponse, ClientError> {
    send(to, &RestRequest::new(method, target).json(body.unwrap_or_default()), TIMEOUT).await
}

/// Sends one request on a new connection. `limit` covers the whole response, except for a streamed body.
pub(crate) async fn send(to: &Endpoint, spec: &RestRequest, limit: Duration) -> Result<RestResponse, ClientError> {
    let head = Request::builder().method(&spec.method).uri(&spec.target).header(header::HOST, to.to_string());
    let head = head.header(header::USER_AGENT, concat!("quorate/", env!("CARGO_PKG_VERSION")));
    let head = spec.headers.iter().fold(head, |head, (name, value)| head.header(*name, value));
    let authorization = spec.authorization(to).await?;
    let head = authorization.into_iter().fold(head, |head, value| head.header(header::AUTHORIZATION, value));
    let request = head.body(Body::from(spec.body.clone())).map_err(ClientError::InvalidRequest)?;
    let deadline = Instant::now() + limit;
    let unconnected = |_| ClientError::Connect(to.address().clone(), io::ErrorKind::TimedOut.into());
    let mut connection = timeout_at(deadline, Connection::open(to)).await.map_err(unconnected)??;
    let responded = connection.exchange(request, spec.is_streamed);
    let response = timeout_at(deadline, responded).await;
    let response = response.map_err(|_| ClientError::Timeout(to.address().clone(), limit))??;
    Ok(if spec.target.starts_with(GATEWAY) { gateway::to_problem(response) } else { response })
}

fn disconnected(to: &Address, error: &dyn std::fmt::Display) -> ClientError {
    ClientError::Disconnected(to.clone(), error.to_string())
}

async fn read_response(from: &Address, response: Response<Incoming>, is_streamed: bool) -> ClientResult<RestResponse> {
    let (head, body) = response.into_parts();
    let (body, stream) = if is_streamed && head.status.is_success() {
        (Bytes::new(), Some((from.clone(), body)))
    } else {
        let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
        (body.map_err(|error| disconnected(from, &error))?.to_bytes(), None)
    };
    Ok(RestResponse { status: head.status.as_u16(), headers: head.headers, body, stream })
}

/// An HTTP/1.1 connection for sequential requests. It closes once it is dropped and the last response is consumed.
pub(crate) struct Connection {
    to: Endpoint,
    sender: SendRequest<Body>,
    /// The I/O task. `None` after it has been joined.
    task: Option<JoinHandle<hyper::Result<()>>>,
}

impl Connection {
    pub(crate) async fn open(to: &Endpoint) -> Result<Self, ClientError> {
        let stream = timeout(TIMEOUT, to.open(b"http/1.1")).await;
        let stream = stream.map_err(|_| ClientError::Timeout(to.address().clone(), TIMEOUT))??;
        let (sender, work) =
            http1::handshake(TokioIo::new(stream)).await.map_err(|e| disconnected(to.address(), &e))?;
        Ok(Self { to: to.clone(), sender, task: Some(tokio::spawn(work)) })
    }

    pub(crate) async fn exchange(&mut self, request: Request<Body>, is_streamed: bool) -> ClientResult<RestResponse> {
        let sent = async {
            self.sender.ready().await?;
            self.sender.send_request(request).await
        };
        let response = match sent.await {
            Ok(response) => read_response(self.to.address(), response, is_streamed).await?,
            Err(error) => return Err(self.explain(&error).await),
        };
        // This is how a node, Go's server and nginx respond to plaintext on a TLS port.
        let asks_for_tls = || response.status == 400 && response.detail().to_ascii_lowercase().contains("https");
        if !self.to.is_tls() && response.kind().is_empty() && asks_for_tls() {
            Err(self.to.tls_error(handshake::TLS_REQUIRED))
        } else {
            Ok(response)
        }
    }

    /// If the connection failed before the request was written, the cause is in the task's error, not the request's.
    async fn explain(&mut self, error: &hyper::Error) -> ClientError {
        let ended = match self.task.take() {
            Some(task) => timeout(CLOSE_TIMEOUT, task).await.ok().and_then(|ended| ended.ok()?.err()),
            None => None,
        };
        let tls_error = std::iter::once(error).chain(&ended).find_map(|error| self.to.tls_rejection(error));
        tls_error.unwrap_or_else(|| disconnected(self.to.address(), error))
    }
}
