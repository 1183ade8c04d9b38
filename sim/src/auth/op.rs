//! The operations of the authentication workload, and the record of their exchanges.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_check::auth::exchange::{AuthResult, Credential, Exchange, WatchNotice};
use quorate_check::auth::request::Request;
use quorate_sim::platform::global_now;

pub(super) type Operation = quorate_check::history::Operation<Op, Outcome>;

/// Requests to one node.
#[derive(Clone, Debug)]
pub struct Op {
    /// The calls of a lane are sequential; lanes run concurrently.
    pub(super) lanes: Vec<Vec<AuthCall>>,
    pub(super) purpose: OpPurpose,
    /// Filled during the operation, so that a node's responses count even if it crashes before the rest.
    pub(super) log: ExchangeLog,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OpPurpose {
    Work,
    /// Work of the client that creates the initial users. Replaced by `Setup` until they exist.
    WorkAfterSetup,
    /// Creates the initial users.
    Setup,
}

#[derive(Clone, Debug)]
pub(super) struct AuthCall {
    pub(super) credential: Credential,
    /// Whether a password is first exchanged for a token.
    pub(super) logs_in: bool,
    /// Requests that the REST API cannot express always use gRPC.
    pub(super) prefers_rest: bool,
    pub(super) request: Request,
    /// How long a watch lasts; 0 for until it has caught up.
    pub(super) duration_ms: u64,
}

#[derive(Clone, Debug, Default)]
pub enum Outcome {
    /// Every request that was sent was served or rejected.
    Responded(Vec<AuthResult>),
    /// A request failed.
    Failed,
    #[default]
    Unknown,
}

/// The exchanges of an operation, in the order in which they started.
#[derive(Clone, Debug, Default)]
pub(super) struct ExchangeLog(Arc<Mutex<Vec<Exchange>>>);

/// A handle to one exchange in the log.
pub(super) struct ExchangeRef<'a> {
    log: &'a ExchangeLog,
    index: usize,
}

impl Op {
    pub(super) fn new(lanes: Vec<Vec<AuthCall>>) -> Self {
        Self { lanes, purpose: OpPurpose::Work, log: ExchangeLog::default() }
    }
}

impl ExchangeLog {
    pub(super) fn exchanges(&self) -> MutexGuard<'_, Vec<Exchange>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a request is sent now.
    pub(super) fn start(&self, credential: Credential, request: Request) -> ExchangeRef<'_> {
        let (sent_ns, answered_ns, response, messages) = (global_now(), u64::MAX, AuthResult::Unknown, Vec::new());
        let mut exchanges = self.exchanges();
        exchanges.push(Exchange {
            operation: 0,
            credential,
            request,
            sent_ns,
            answered_ns,
            answer: response,
            messages,
        });
        ExchangeRef { log: self, index: exchanges.len() - 1 }
    }
}

impl ExchangeRef<'_> {
    /// Records and returns the first response. The error that later ends a watch does not replace it.
    pub(super) fn respond(&self, response: AuthResult) -> AuthResult {
        let exchange = &mut self.log.exchanges()[self.index];
        if exchange.answered_ns == u64::MAX {
            let is_lost_read =
                response == AuthResult::Unknown && (!exchange.request.is_write() || exchange.request == Request::LogIn);
            (exchange.answer, exchange.answered_ns) =
                (if is_lost_read { AuthResult::Failed } else { response }, global_now());
        } else if matches!(response, AuthResult::Forbidden | AuthResult::Unauthenticated) {
            exchange.messages.push((global_now(), WatchNotice::Denied));
        }
        exchange.answer.clone()
    }

    pub(super) fn receive(&self, notice: WatchNotice) {
        self.log.exchanges()[self.index].messages.push((global_now(), notice));
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let call = |call: &AuthCall| {
            let api = if call.prefers_rest { ", by REST if it can" } else { "" };
            format!("{:?} with {:?}{api}", call.request, call.credential)
        };
        let lanes = self.lanes.iter().map(|lane| lane.iter().map(call).collect::<Vec<_>>().join(", then "));
        f.write_str(&lanes.collect::<Vec<_>>().join(" | "))
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}
