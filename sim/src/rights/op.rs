//! What clients do in one go, and the record of it.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_check::rights::exchange::{Answer, Credential, Exchange, Says};
use quorate_check::rights::request::Request;
use quorate_sim::platform::global_now;

pub(super) type Operation = quorate_check::history::Operation<Op, Outcome>;

/// Requests to one node.
#[derive(Clone, Debug)]
pub struct Op {
    /// The calls of a lane come one after the other, and the lanes run side by side.
    pub(super) lanes: Vec<Vec<Call>>,
    pub(super) purpose: Purpose,
    /// Filled while it runs: what a node has answered counts, even if it dies before the rest.
    pub(super) told: Told,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Work,
    /// Work of the client who makes the first users, if that is not done yet.
    WorkOfFounder,
    /// Makes them.
    Founding,
}

#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) credential: Credential,
    /// Whether a password is first exchanged for a token.
    pub(super) logs_in: bool,
    /// What the REST API cannot say goes through gRPC in any case.
    pub(super) prefers_rest: bool,
    pub(super) request: Request,
    /// How long a watch lasts; 0: until it has told all that is past.
    pub(super) lasts_ms: u64,
}

#[derive(Clone, Debug, Default)]
pub enum Outcome {
    /// Every request that was sent was served or refused.
    Answered(Vec<Answer>),
    /// One has failed.
    Failed,
    #[default]
    Unknown,
}

/// The exchanges of an operation, in the order in which they began.
#[derive(Clone, Debug, Default)]
pub(super) struct Told(Arc<Mutex<Vec<Exchange>>>);

/// The place of one exchange.
pub(super) struct Entry<'a> {
    told: &'a Told,
    index: usize,
}

impl Op {
    pub(super) fn new(lanes: Vec<Vec<Call>>) -> Self {
        Self { lanes, purpose: Purpose::Work, told: Told::default() }
    }
}

impl Told {
    pub(super) fn exchanges(&self) -> MutexGuard<'_, Vec<Exchange>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A request is sent now.
    pub(super) fn begin(&self, credential: Credential, request: Request) -> Entry<'_> {
        let (sent_ns, answered_ns, answer, messages) = (global_now(), u64::MAX, Answer::Unknown, Vec::new());
        let mut exchanges = self.exchanges();
        exchanges.push(Exchange { operation: 0, credential, request, sent_ns, answered_ns, answer, messages });
        Entry { told: self, index: exchanges.len() - 1 }
    }
}

impl Entry<'_> {
    /// Only the first answer counts: what ends a watch later is none. Returns that one.
    pub(super) fn answer(&self, answer: Answer) -> Answer {
        let exchange = &mut self.told.exchanges()[self.index];
        if exchange.answered_ns == u64::MAX {
            let is_lost_read =
                answer == Answer::Unknown && (!exchange.request.is_write() || exchange.request == Request::LogIn);
            (exchange.answer, exchange.answered_ns) =
                (if is_lost_read { Answer::Failed } else { answer }, global_now());
        } else if matches!(answer, Answer::Forbidden | Answer::Unauthenticated) {
            exchange.messages.push((global_now(), Says::Denied));
        }
        exchange.answer.clone()
    }

    pub(super) fn hear(&self, says: Says) {
        self.told.exchanges()[self.index].messages.push((global_now(), says));
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let call = |call: &Call| {
            let face = if call.prefers_rest { ", by REST if it can" } else { "" };
            format!("{:?} with {:?}{face}", call.request, call.credential)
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
