//! Sends the requests of an operation. Runs in the node's process.

use std::pin::pin;
use std::time::Duration;

use axum::Router;
use futures_util::future::{Either, join_all, select};
use openraft_rt::AsyncRuntime;
use quorate::Node;
use quorate_check::auth::exchange::{AuthResult, Credential};
use quorate_check::auth::request::{Change, ROOT, Request};
use quorate_sim::platform::{SimPlatform, SimRuntime, global_now};

use super::op::{AuthCall, ExchangeLog, Op, Outcome};
use super::{etcd, rest, watch};

/// An operation starts no further call after this time, since its client would not wait for the response.
const START_WITHIN_NS: u64 = 1_500_000_000;
/// A node throttles logins after wrong passwords. This is not a failure: the client gives up after this time, and only
/// the rules count the call as unknown.
const THROTTLE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn execute(node: &Node<SimPlatform>, app: &Router, op: &Op) -> Outcome {
    let until_ns = global_now() + START_WITHIN_NS;
    let responses = join_all(op.lanes.iter().map(|calls| lane(node, app, calls, &op.log, until_ns))).await.concat();
    if responses.contains(&AuthResult::Unknown) {
        Outcome::Unknown
    } else if responses.contains(&AuthResult::Failed) {
        Outcome::Failed
    } else {
        Outcome::Responded(responses)
    }
}

async fn lane(
    node: &Node<SimPlatform>,
    app: &Router,
    calls: &[AuthCall],
    log: &ExchangeLog,
    until_ns: u64,
) -> Vec<AuthResult> {
    let mut responses = Vec::new();
    for call in calls.iter().take_while(|_| global_now() <= until_ns) {
        let may_throttle = matches!(call.credential, Credential::Password(user, _) if user != ROOT);
        let sent = log_in_and_send(app, call.clone(), log);
        responses.extend(if may_throttle { unless_throttled(node, sent).await } else { Some(sent.await) });
    }
    responses
}

/// The client also gives up when the node has stopped: a real server drains its requests before it exits, but a
/// simulated process does not.
async fn unless_throttled(
    node: &Node<SimPlatform>,
    sent: impl Future<Output = AuthResult> + Send,
) -> Option<AuthResult> {
    match select(pin!(SimRuntime::timeout(THROTTLE_TIMEOUT, sent)), pin!(node.stopped())).await {
        Either::Left((response, _)) => response.ok(),
        Either::Right(_) => None,
    }
}

async fn log_in_and_send(app: &Router, mut call: AuthCall, log: &ExchangeLog) -> AuthResult {
    if call.logs_in && matches!(call.credential, Credential::Password(..)) {
        match send(app, &AuthCall { request: Request::LogIn, ..call.clone() }, log).await {
            AuthResult::Token(token) => call.credential = Credential::Token(token),
            error => return error,
        }
    }
    send(app, &call, log).await
}

async fn send(app: &Router, call: &AuthCall, log: &ExchangeLog) -> AuthResult {
    let entry = log.start(call.credential.clone(), call.request.clone());
    let needs_rest = matches!(call.request, Request::Change(Change::EndTokens(_)));
    let by_rest = rest::request(call).filter(|_| call.prefers_rest || needs_rest);
    let response = match (&call.request, by_rest) {
        (Request::Watch { span, from }, by_rest) => {
            Box::pin(watch::run(app, call, (span, *from), by_rest, &entry)).await
        }
        (wanted, Some(request)) => rest::send(app, wanted, request).await,
        (_, None) => Box::pin(etcd::send(app, call)).await,
    };
    entry.respond(response)
}
