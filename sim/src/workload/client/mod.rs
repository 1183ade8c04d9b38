//! Sends requests to a node's router, without a connection, and records them. The encodings are written from the
//! manual and etcd's documentation, and share no code with the server.

#![expect(clippy::result_large_err, reason = "an outcome is no larger than the response beside it")]

pub(super) mod backup;
mod etcd;
mod exchange;
mod quote;
mod rest;

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use model::api::auth::{AuthRequest, Credential, ROOT};
use model::api::{Request, Semantics};
use model::call::{Call, Outcome, Protocol};
use openraft_rt::AsyncRuntime;
use quorate_sim::platform::{SimRuntime, global_now};

pub(super) use self::exchange::CallLog;
use self::exchange::{Exchange, pause};
pub(super) use self::rest::{health_report, probe};
use super::features::Feature;
use super::server::Server;

/// An operation makes no further call after this time: the simulator waits five seconds for all of it.
const START_WITHIN_NS: u64 = 1_500_000_000;
const THROTTLE_TIMEOUT: Duration = Duration::from_secs(3);

/// A client's connection to one node, for one operation.
#[derive(Clone)]
pub(super) struct Session {
    pub(super) server: Server,
    /// A request that this protocol cannot express takes another one.
    pub(super) protocol: Protocol,
    pub(super) credential: Credential,
    /// Sent with REST writes.
    pub(super) idempotency_key: Option<String>,
    log: CallLog,
    is_after_faults: bool,
    started_ns: u64,
}

impl Session {
    pub(super) fn new(server: Server, log: CallLog, is_after_faults: bool) -> Self {
        let started_ns = global_now();
        Self {
            server,
            protocol: Protocol::Rest,
            credential: Credential::None,
            idempotency_key: None,
            log,
            is_after_faults,
            started_ns,
        }
    }

    /// Sends a request, and waits for its response or the end of its stream. If the operation has taken too long
    /// already, nothing is sent, and the outcome is `Closed`.
    pub(super) async fn send(&self, request: Request) -> Outcome {
        let Some(exchange) = self.start(request) else { return Outcome::Closed };
        let outcome = exchange.complete(transmit(&exchange).await);
        // A stale read may not wait at all. The work of each poll is metered, so the next call needs another.
        if self.server.setup.features.has(Feature::Bulk) && matches!(exchange.request.semantics(), Semantics::StaleRead)
        {
            pause(0).await;
        }
        outcome
    }

    /// Like [`send`](Self::send), but disconnects after `timeout`. Also returns what a stream has delivered.
    pub(super) async fn send_for(&self, request: Request, timeout: Duration) -> Option<Call> {
        let exchange = self.start(request)?;
        let repaired = || self.server.node.metrics().values_repaired;
        let repaired_before = repaired();
        exchange.complete(SimRuntime::timeout(timeout, transmit(&exchange)).await.unwrap_or(Outcome::Closed));
        exchange.record_repairs(repaired() - repaired_before);
        Some(exchange.call())
    }

    fn start(&self, request: Request) -> Option<Exchange> {
        if !self.is_after_faults && global_now() > self.started_ns + START_WITHIN_NS {
            return None;
        }
        let protocol = match self.protocol {
            Protocol::Rest if rest::supports(&request) => Protocol::Rest,
            Protocol::Gateway if etcd::supports(&request, Protocol::Gateway) => Protocol::Gateway,
            _ if etcd::supports(&request, Protocol::Grpc) => Protocol::Grpc,
            _ => Protocol::Rest,
        };
        let node = &self.server.node;
        let call = Call {
            operation: 0,
            protocol,
            credential: self.credential.clone(),
            idempotency_key: self.idempotency_key.clone().filter(|_| protocol == Protocol::Rest),
            is_replayed: false,
            node: node.node_id().0,
            node_index: node.store().applied().map_or(0, |applied| applied.index),
            is_after_faults: self.is_after_faults,
            sent_ns: global_now(),
            completed_ns: u64::MAX,
            outcome: Outcome::Unknown,
            messages: Vec::new(),
            values_repaired: 0,
            request,
        };
        Some(Exchange::start(self.server.clone(), self.log.clone(), call))
    }
}

/// A node delays a user's passwords after wrong ones. That is no failure, so the client disconnects. It also does when
/// the node has stopped: a real server drains its requests before it exits, but a simulated process does not.
async fn transmit(exchange: &Exchange) -> Outcome {
    match (&exchange.request, &exchange.credential) {
        (Request::Auth(AuthRequest::Login(login)), _) | (_, Credential::Password(login)) if login.user != ROOT => {
            let response = SimRuntime::timeout(THROTTLE_TIMEOUT, transmit_now(exchange));
            match select(pin!(response), pin!(exchange.server.node.stopped())).await {
                Either::Left((Ok(outcome), _)) => outcome,
                _ => Outcome::Closed,
            }
        }
        _ => transmit_now(exchange).await,
    }
}

async fn transmit_now(exchange: &Exchange) -> Outcome {
    let response = match exchange.protocol {
        Protocol::Rest => Box::pin(rest::send(exchange)).await,
        Protocol::Grpc | Protocol::Gateway => Box::pin(etcd::send(exchange)).await,
    };
    response.map_or_else(|outcome| outcome, Outcome::Ok)
}
