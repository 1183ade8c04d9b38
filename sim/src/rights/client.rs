//! Sends the requests of an operation. Runs in the node's process.

use std::pin::pin;
use std::time::Duration;

use axum::Router;
use futures_util::future::{Either, join_all, select};
use openraft_rt::AsyncRuntime;
use quorate::Node;
use quorate_check::rights::exchange::{Answer, Credential};
use quorate_check::rights::request::{Change, ROOT, Request};
use quorate_sim::platform::{SimPlatform, SimRuntime, global_now};

use super::op::{Call, Op, Outcome, Told};
use super::{etcd, rest, watch};

/// No further call of an operation begins after so long: its client would not wait for the answer.
const BEGINS_WITHIN_NS: u64 = 1_500_000_000;
/// A node lets a password wait after wrong ones. That is no failure: the client gives up after so long, and only the rules count the call as unknown.
const SLOWED_MAX: Duration = Duration::from_secs(2);

pub(super) async fn ask(node: &Node<SimPlatform>, app: &Router, op: &Op) -> Outcome {
    let until_ns = global_now() + BEGINS_WITHIN_NS;
    let answers = join_all(op.lanes.iter().map(|calls| lane(node, app, calls, &op.told, until_ns))).await.concat();
    if answers.contains(&Answer::Unknown) {
        Outcome::Unknown
    } else if answers.contains(&Answer::Failed) {
        Outcome::Failed
    } else {
        Outcome::Answered(answers)
    }
}

async fn lane(node: &Node<SimPlatform>, app: &Router, calls: &[Call], told: &Told, until_ns: u64) -> Vec<Answer> {
    let mut answers = Vec::new();
    for call in calls.iter().take_while(|_| global_now() <= until_ns) {
        let may_be_slowed = matches!(call.credential, Credential::Password(user, _) if user != ROOT);
        let sent = log_in_and_send(app, call.clone(), told);
        answers.extend(if may_be_slowed { unless_slowed(node, sent).await } else { Some(sent.await) });
    }
    answers
}

/// The client also gives up when the node has stopped: a real server waits for its requests before it ends, and a simulated process does not.
async fn unless_slowed(node: &Node<SimPlatform>, sent: impl Future<Output = Answer> + Send) -> Option<Answer> {
    match select(pin!(SimRuntime::timeout(SLOWED_MAX, sent)), pin!(node.stopped())).await {
        Either::Left((answer, _)) => answer.ok(),
        Either::Right(_) => None,
    }
}

async fn log_in_and_send(app: &Router, mut call: Call, told: &Told) -> Answer {
    if call.logs_in && matches!(call.credential, Credential::Password(..)) {
        match send(app, &Call { request: Request::LogIn, ..call.clone() }, told).await {
            Answer::Token(token) => call.credential = Credential::Token(token),
            refusal => return refusal,
        }
    }
    send(app, &call, told).await
}

async fn send(app: &Router, call: &Call, told: &Told) -> Answer {
    let entry = told.begin(call.credential.clone(), call.request.clone());
    let needs_rest = matches!(call.request, Request::Change(Change::EndTokens(_)));
    let by_rest = rest::request(call).filter(|_| call.prefers_rest || needs_rest);
    let answer = match (&call.request, by_rest) {
        (Request::Watch { span, from }, by_rest) => {
            Box::pin(watch::follow(app, call, (span, *from), by_rest, &entry)).await
        }
        (asked, Some(request)) => rest::ask(app, asked, request).await,
        (_, None) => Box::pin(etcd::ask(app, call)).await,
    };
    entry.answer(answer)
}
