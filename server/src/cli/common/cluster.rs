//! Failover for client commands: retries and hedges a request across the nodes until one serves it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind::{ConnectionAborted, TimedOut};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep_until};

use super::error::{AdminError, CmdResult, bail, code};
use crate::client::{self, ClientError, Endpoint, Endpoints, RestRequest, RestResponse};

/// How long to wait before also trying the next node. A late response still counts, so a slow cluster can succeed.
const HEDGE_DELAY: Duration = Duration::from_secs(1);
/// The exponential backoff, which starts after as many failures as there are nodes.
const BACKOFF_MIN: Duration = Duration::from_millis(25);
const BACKOFF_MAX: Duration = Duration::from_millis(400);

const OUTCOME_UNKNOWN: &str = "the change may have been made, or may still be made";

/// A client for a list of nodes. It sticks to the node that responded last.
#[derive(Clone, Debug)]
pub(crate) struct ClusterClient {
    nodes: Vec<Endpoint>,
    current: usize,
    timeout: Duration,
}

/// The failures of one request so far.
#[derive(Default)]
struct FailedAttempts {
    /// The last failure of each node, by index.
    lines: BTreeMap<usize, String>,
    /// Whether any node accepted a connection.
    is_running: bool,
    may_be_applied: bool,
    /// Whether any connection closed without a response, and whether any node responded.
    has_disconnected: bool,
    has_responded: bool,
    /// Whether TLS failed at any node, and whether any node throttled the authentication.
    has_tls_error: bool,
    is_throttled: bool,
    count: usize,
}

impl ClusterClient {
    pub(crate) fn new(api: &Endpoints, timeout: Duration) -> Self {
        Self { nodes: api.addresses().to_vec(), current: 0, timeout }
    }

    /// Lowers the timeout of each request to at most `timeout`.
    #[must_use]
    pub(crate) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout: timeout.min(self.timeout), ..self }
    }

    /// Switches to the current node of a clone.
    pub(crate) fn adopt_node(&mut self, copy: &Self) {
        self.current = copy.current;
    }

    pub(crate) fn nodes(&self) -> &[Endpoint] {
        &self.nodes
    }

    /// The node that responded last, which is tried first.
    pub(crate) fn node(&self) -> &Endpoint {
        &self.nodes[self.current]
    }

    pub(crate) fn next_node(&mut self) {
        self.current = (self.current + 1) % self.nodes.len();
    }

    /// The successful response to a GET.
    pub(crate) async fn get(&mut self, target: &str) -> CmdResult<RestResponse> {
        self.call(&RestRequest::get(target)).await
    }

    /// The successful response. Any other becomes an error with the exit code of its problem type.
    pub(crate) async fn call(&mut self, request: &RestRequest) -> CmdResult<RestResponse> {
        let response = self.send(request).await?;
        if response.is_success() { Ok(response) } else { Err(AdminError::from(&response)) }
    }

    /// The JSON body of a successful response.
    pub(crate) async fn fetch<T: DeserializeOwned>(&mut self, request: &RestRequest) -> CmdResult<T> {
        let response = self.call(request).await?;
        self.parse(&response.body)
    }

    /// The first final response: a success, or a rejection that any node would give.
    pub(crate) async fn send(&mut self, request: &RestRequest) -> CmdResult<RestResponse> {
        request.authorization(self.node()).await.map_err(AdminError::usage)?;
        let deadline = Instant::now() + self.timeout;
        let count = self.nodes.len();
        let mut in_flight = FuturesUnordered::new();
        let mut pending = BTreeSet::new();
        let mut failures = FailedAttempts::default();
        let mut next = self.current;
        let mut due = Instant::now();
        loop {
            let free = (next..next + count).map(|at| at % count).find(|at| !pending.contains(at));
            tokio::select! {
                biased;
                Some((at, result)) = in_flight.next() => {
                    pending.remove(&at);
                    // A full disk or quota usually persists until an operator acts.
                    let may_be_applied = failures.may_be_applied || !pending.is_empty();
                    let is_final = |status| status < 500 || status == 507 && !may_be_applied;
                    let result: Result<RestResponse, ClientError> = result;
                    match result {
                        Ok(response) if is_final(response.status) && !response.is_throttled() => {
                            self.current = at;
                            // A denial of this attempt says nothing about an earlier attempt.
                            let is_ambiguous = request.is_write() && may_be_applied;
                            return match AdminError::from_auth_failure(&response).filter(|_| is_ambiguous) {
                                Some(denial) => bail!(code::UNKNOWN, "{denial}; {OUTCOME_UNKNOWN}"),
                                None => Ok(response),
                            };
                        }
                        Err(error @ ClientError::InvalidRequest(_)) => return Err(AdminError::new(error)),
                        Err(error @ ClientError::Credentials(_)) if !may_be_applied => bail!(code::USAGE, "{error}"),
                        failed => failures.add(at, &self.nodes[at], failed),
                    }
                    // Report wrong addresses immediately.
                    if failures.lines.len() == count && !failures.is_running {
                        break;
                    }
                    due = Instant::now() + failures.backoff(count);
                }
                () = sleep_until(due), if free.is_some() && due < deadline => {
                    let at = free.expect("the branch has this condition");
                    let node = self.nodes[at].clone();
                    let left = deadline.saturating_duration_since(Instant::now());
                    in_flight.push(async move { (at, client::send(&node, request, left).await) });
                    pending.insert(at);
                    next = at + 1;
                    due = Instant::now() + HEDGE_DELAY.min(self.timeout / 3);
                }
                else => break,
            }
        }
        Err(failures.into_error(request))
    }

    /// Sends a write once, to the node that responded last, for a request that must not be retried or hedged. Returns
    /// a success or a final rejection.
    pub(crate) async fn send_once(&self, request: &RestRequest, limit: Duration) -> CmdResult<RestResponse> {
        let unknown = |line: String| AdminError::new(format!("{line}; {OUTCOME_UNKNOWN}")).with_code(code::UNKNOWN);
        match client::send(self.node(), request, limit).await {
            Ok(response) if response.status < 500 => Ok(response),
            Ok(response) if response.is_not_applied() => bail!(code::UNAVAILABLE, "{}", response.detail()),
            Ok(response) => Err(unknown(response.detail())),
            Err(error @ (ClientError::Disconnected(..) | ClientError::Timeout(..))) => Err(unknown(error.to_string())),
            Err(error @ ClientError::Connect(..)) => Err(AdminError::new(error).with_code(code::UNAVAILABLE)),
            Err(error) => Err(AdminError::from_client(error)),
        }
    }

    /// The JSON body of a successful response to [`Self::send_once`].
    pub(crate) async fn fetch_once<T: DeserializeOwned>(&self, request: &RestRequest, limit: Duration) -> CmdResult<T> {
        let response = self.send_once(request, limit.max(self.timeout)).await?;
        if response.is_success() { self.parse(&response.body) } else { Err(AdminError::from(&response)) }
    }

    /// Parses a JSON response of [`Self::node`].
    pub(crate) fn parse<T: DeserializeOwned>(&self, json: &[u8]) -> CmdResult<T> {
        serde_json::from_slice(json).map_err(|error| AdminError::bad_response(self.node(), error))
    }
}

impl FailedAttempts {
    fn backoff(&self, nodes: usize) -> Duration {
        let Some(doublings) = self.count.checked_sub(nodes) else { return Duration::ZERO };
        // Jitter keeps clients that failed together from retrying together.
        BACKOFF_MAX.min(BACKOFF_MIN * (1_u32 << doublings.min(8))).mul_f64(0.5 + rand::random::<f64>())
    }

    fn add(&mut self, at: usize, node: &Endpoint, failed: Result<RestResponse, ClientError>) {
        use ClientError::{Connect, Credentials, Disconnected, Timeout, Tls};
        self.count += 1;
        let is_sent = !matches!(failed, Err(Connect(..) | Tls(..) | Credentials(_)));
        let is_stalled = matches!(&failed, Err(Connect(_, why)) if matches!(why.kind(), TimedOut | ConnectionAborted));
        self.is_running |= is_sent || is_stalled;
        self.may_be_applied |=
            failed.as_ref().map_or(is_sent, |response| !response.is_not_applied() && !response.is_throttled());
        self.has_tls_error |= matches!(failed, Err(Tls(..)));
        self.is_throttled |= failed.as_ref().is_ok_and(RestResponse::is_throttled);
        self.has_disconnected |= matches!(failed, Err(Disconnected(..)));
        self.has_responded |= failed.is_ok();
        match failed {
            Ok(response) => drop(self.lines.insert(at, format!("{node}: {}", response.detail()))),
            // A node's earlier error is more informative than a timeout.
            Err(error @ Timeout(..)) => drop(self.lines.entry(at).or_insert(error.to_string())),
            Err(error) => drop(self.lines.insert(at, error.to_string())),
        }
    }

    fn into_error(self, request: &RestRequest) -> AdminError {
        if self.has_tls_error && !self.is_running {
            // Usually all nodes fail with the same long message.
            let mut lines: Vec<_> = self.lines.into_values().collect();
            lines.dedup_by_key(|line| line.split_once(": ").map(|(_, why)| why.to_owned()));
            return AdminError::new(lines.join("; ")).with_code(code::TLS);
        }
        let (code, advice) = match (self.is_running, request.is_write()) {
            (false, _) => (code::UNAVAILABLE, "set --api to the API of a running node"),
            (true, true) if self.may_be_applied => (code::UNKNOWN, OUTCOME_UNKNOWN),
            _ if self.is_throttled => (code::UNAVAILABLE, "check the password, and try again later"),
            (true, true) => (code::UNAVAILABLE, "nothing was changed; see `quorate status`"),
            (true, false) => (code::UNAVAILABLE, "see `quorate status`"),
        };
        let hint = (self.has_disconnected && !self.has_responded).then(|| client::PEER_PORT_HINT.to_owned());
        let parts: Vec<_> = self.lines.into_values().chain(hint).chain([advice.to_owned()]).collect();
        AdminError::new(parts.join("; ")).with_code(code)
    }
}

impl From<&RestResponse> for AdminError {
    fn from(response: &RestResponse) -> Self {
        if let Some(denial) = Self::from_auth_failure(response) {
            return denial;
        }
        let code = match response.kind().as_str() {
            "key-not-found" | "lease-not-found" | "member-not-found" => code::NOT_FOUND,
            "precondition-failed" | "locked" => code::CONFLICT,
            "compacted" => code::COMPACTED,
            "disk-full" => return Self::no_space(response.detail()),
            // The node's message names a header.
            "future-revision" => {
                return Self::new("the store has not reached this revision; `quorate status` shows the current one");
            }
            "not-found" if response.detail().contains("--enable-grpc-gateway") => {
                return Self::new("this command needs the JSON gateway, which is disabled at this node; use etcdctl");
            }
            "" => {
                return Self::new(format!(
                    "the response ({}) is not from a Quorate node; check --api",
                    response.status
                ));
            }
            _ => code::FAILED,
        };
        Self::new(response.detail()).with_code(code)
    }
}
