//! A call in progress, and the log in which it is recorded.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::Body;
use axum::http::{self, header::AUTHORIZATION, request::Parts};
use base64::prelude::{BASE64_STANDARD, Engine};
use model::api::auth::{Credential, Login};
use model::api::{Request, Response};
use model::call::{Call, Outcome, Protocol};
use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate_sim::platform::{SimRuntime, global_now};
use tower::ServiceExt;

use crate::workload::server::Server;

/// The calls of an operation, in the order in which they started.
#[derive(Clone, Debug, Default)]
pub(crate) struct CallLog {
    calls: Arc<Mutex<Vec<Call>>>,
    heads: Arc<Mutex<Vec<Parts>>>,
}

impl CallLog {
    pub(crate) fn calls(&self) -> MutexGuard<'_, Vec<Call>> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The HTTP requests of the calls, without their bodies.
    pub(crate) fn heads(&self) -> MutexGuard<'_, Vec<Parts>> {
        self.heads.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Clone)]
pub(super) struct Exchange {
    pub(super) server: Server,
    pub(super) request: Request,
    pub(super) protocol: Protocol,
    pub(super) credential: Credential,
    pub(super) idempotency_key: Option<String>,
    log: CallLog,
    index: usize,
}

impl Exchange {
    pub(super) fn start(server: Server, log: CallLog, call: Call) -> Self {
        let Call { request, protocol, credential, idempotency_key, .. } = call.clone();
        let index = log.calls().len();
        log.calls().push(call);
        Self { server, request, protocol, credential, idempotency_key, log, index }
    }

    /// Sends an HTTP request with the call's credential and idempotency key.
    pub(super) async fn http(&self, mut request: http::request::Builder, body: Body) -> http::Response<Body> {
        request = match (&self.credential, self.protocol) {
            (Credential::None, _) => request,
            (Credential::Password(Login { user, password }), _) => {
                request.header(AUTHORIZATION, format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}"))))
            }
            (Credential::Token(token), Protocol::Rest) => request.header(AUTHORIZATION, format!("Bearer {token}")),
            (Credential::Token(token), Protocol::Grpc) => request.header("token", token),
            (Credential::Token(token), Protocol::Gateway) => request.header(AUTHORIZATION, token),
        };
        if let Some(key) = &self.idempotency_key {
            request = request.header("idempotency-key", key);
        }
        let (head, body) = request.body(body).expect("a well-formed request").into_parts();
        self.log.heads().push(head.clone());
        let request = http::Request::from_parts(head, body);
        let response = self.server.router.clone().oneshot(request).await.expect("the router does not fail");
        let is_replayed = response.headers().get("idempotency-replayed").is_some_and(|value| value == "true");
        self.log.calls()[self.index].is_replayed = is_replayed;
        response
    }

    /// Records a message of a stream.
    pub(super) fn receive(&self, message: Response) {
        self.log.calls()[self.index].messages.push((global_now(), message));
    }

    pub(super) fn record_repairs(&self, values: u64) {
        self.log.calls()[self.index].values_repaired = values;
    }

    pub(super) fn complete(&self, outcome: Outcome) -> Outcome {
        record_outcome(&mut self.log.calls()[self.index..], outcome.clone(), global_now());
        outcome
    }

    pub(super) fn call(&self) -> Call {
        self.log.calls()[self.index].clone()
    }
}

/// Completes the first of `calls`. Time does not advance within a poll, and the rules take a call that completes at the
/// time when another is sent as the earlier one. If the other was sent first, the completion counts a nanosecond later.
fn record_outcome(calls: &mut [Call], outcome: Outcome, now_ns: u64) {
    let (call, later) = calls.split_first_mut().expect("the call was recorded when it started");
    let is_concurrent = later.iter().any(|other| other.sent_ns == now_ns);
    call.outcome = outcome;
    call.completed_ns = now_ns + u64::from(is_concurrent);
}

/// Pauses between two responses of a stream. It yields even for 0: the client shares a task with the server's handler,
/// whose next step must be a separate poll.
pub(super) async fn pause(ms: u64) {
    if ms == 0 { Runtime::yield_now().await } else { SimRuntime::sleep(Duration::from_millis(ms)).await }
}

#[cfg(test)]
mod tests {
    use model::api::lease::LeaseRequest;

    use super::*;

    fn sent_at(sent_ns: u64) -> Call {
        Call {
            operation: 0,
            request: Request::Lease(LeaseRequest::Renew { id: 1 }),
            protocol: Protocol::Grpc,
            credential: Credential::None,
            idempotency_key: None,
            is_replayed: false,
            node: 1,
            node_index: 0,
            is_after_faults: false,
            sent_ns,
            completed_ns: u64::MAX,
            outcome: Outcome::Unknown,
            messages: Vec::new(),
            values_repaired: 0,
        }
    }

    #[test]
    fn a_call_completes_after_one_that_was_sent_earlier_in_the_same_poll() {
        for (mut calls, completed_ns) in [(vec![sent_at(1), sent_at(5)], 9), (vec![sent_at(1), sent_at(9)], 10)] {
            record_outcome(&mut calls, Outcome::Closed, 9);
            assert_eq!(calls[0].completed_ns, completed_ns);
        }
    }
}
