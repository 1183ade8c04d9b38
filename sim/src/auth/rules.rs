//! Checks the clients' exchanges, and counts the run's coverage.

use std::collections::BTreeMap;

use quorate_check::auth::check;
use quorate_check::auth::exchange::{AuthResult, Credential, Exchange, WatchNotice};
use quorate_check::auth::request::{Request, Step};
use quorate_sim::subject::CheckResult;

use super::fixtures::ADMIN;
use super::op::Operation;

/// The minimum of each coverage counter per thousand seeds.
pub const COVERAGE_MIN: [(&str, u64); 9] = [
    (CHANGED, 10_000),
    (BY_TOKEN, 5_000),
    (BY_PASSWORD, 2_000),
    (READS, 2_000),
    (TXNS, 1_000),
    (TOKENS, 500),
    (WATCHES, 200),
    (EVENTS, 1_000),
    (ENDED, 50),
];

const CHANGED: &str = "changes of rights";
const BY_TOKEN: &str = "requests served for a token";
const BY_PASSWORD: &str = "requests served for a user's password";
const READS: &str = "reads that were forbidden";
const TXNS: &str = "transactions that were forbidden";
const TOKENS: &str = "tokens that were refused";
const WATCHES: &str = "watches that were forbidden";
const EVENTS: &str = "events that users were told";
const ENDED: &str = "watches that ended with their right";

pub(super) fn check_run(history: &[Operation]) -> CheckResult {
    let mut exchanges = Vec::new();
    for (operation, Operation { op, .. }) in history.iter().enumerate() {
        exchanges.extend(op.log.exchanges().iter().map(|exchange| Exchange { operation, ..exchange.clone() }));
    }
    CheckResult { violation: check(&exchanges).err(), reached: coverage(&exchanges), written: Vec::new() }
}

fn coverage(exchanges: &[Exchange]) -> BTreeMap<&'static str, u64> {
    let mut reached: BTreeMap<_, _> = COVERAGE_MIN.iter().map(|(what, _)| (*what, 0)).collect();
    let mut count = |what| *reached.entry(what).or_default() += 1;
    for Exchange { credential, request, answer: response, messages, .. } in exchanges {
        match (credential, request, response) {
            (_, Request::Change(_), AuthResult::Served(_)) => count(CHANGED),
            _ if *credential == ADMIN => continue,
            (Credential::Token(_), _, AuthResult::Served(_)) => count(BY_TOKEN),
            (Credential::Password(..), _, AuthResult::Served(_)) => count(BY_PASSWORD),
            (Credential::Token(_), _, AuthResult::Unauthenticated) => count(TOKENS),
            (_, Request::Read { .. }, AuthResult::Forbidden) => count(READS),
            (_, Request::Write(Step::If { .. }), AuthResult::Forbidden) => count(TXNS),
            (_, Request::Watch { .. }, AuthResult::Forbidden) => count(WATCHES),
            _ => {}
        }
        for (_, notice) in messages {
            match notice {
                WatchNotice::Event { .. } => count(EVENTS),
                WatchNotice::Denied => count(ENDED),
                WatchNotice::Progress(_) => {}
            }
        }
    }
    reached
}
