//! One request of a client, and all that came back.

use std::fmt;

use quorate_check::history::Violation;

use crate::api::auth::Credential;
use crate::api::{Rejection, Request, Response};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    Rest,
    Grpc,
    /// etcd's JSON gateway.
    Gateway,
}

/// Times are those of the simulation, in nanoseconds. They are taken in the node's process.
#[derive(Clone, Debug)]
pub struct Call {
    /// The index of the operation that made the call, in the run's history.
    pub operation: usize,
    pub request: Request,
    pub protocol: Protocol,
    pub credential: Credential,
    pub idempotency_key: Option<String>,
    /// Whether the response has the header `Idempotency-Replayed`.
    pub is_replayed: bool,
    /// The id of the node that received the request.
    pub node: u64,
    /// The log index that this node had applied then.
    pub node_index: u64,
    /// Whether all faults had ended and the cluster had recovered: the call must make progress.
    pub is_after_faults: bool,
    pub sent_ns: u64,
    /// When the outcome was known; `u64::MAX` if it never was.
    pub completed_ns: u64,
    pub outcome: Outcome,
    /// The responses of a stream, each with its time.
    pub messages: Vec<(u64, Response)>,
    /// How many corrupt values the node repaired during a stream.
    pub values_repaired: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    Ok(Response),
    Rejected(Rejection),
    /// The client ended a stream, or stopped waiting as it had planned.
    Closed,
    /// The request had no effect and never will, because of a fault or an overload.
    NotApplied,
    /// As `NotApplied`, because a disk is full.
    DiskFull,
    /// The request may take effect at any time, or never.
    #[default]
    Unknown,
    /// An error or a response that the API does not document.
    Unexpected(String),
}

impl Call {
    /// A violation by this call. The explanation has its own line, because a report shortens long lines.
    pub fn violates(&self, property: &'static str, explanation: impl fmt::Display) -> Violation {
        Violation::new(property, format!("{self}:\n  {explanation}"), [self.operation])
    }

    pub fn response(&self) -> Option<&Response> {
        if let Outcome::Ok(response) = &self.outcome { Some(response) } else { None }
    }
}
