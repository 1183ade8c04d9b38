//! Judges a run by what its clients saw, and counts what it reached.

use std::collections::BTreeMap;

use quorate_check::rights::check;
use quorate_check::rights::exchange::{Answer, Credential, Exchange, Says};
use quorate_check::rights::request::{Request, Step};
use quorate_sim::subject::Judgement;

use super::op::Operation;
use super::people::ADMIN;

/// How often clients must have met each situation in a thousand seeds.
pub const REACHED: [(&str, u64); 9] = [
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

pub(super) fn judge(history: &[Operation]) -> Judgement {
    let mut exchanges = Vec::new();
    for (operation, Operation { op, .. }) in history.iter().enumerate() {
        exchanges.extend(op.told.exchanges().iter().map(|exchange| Exchange { operation, ..exchange.clone() }));
    }
    Judgement { violation: check(&exchanges).err(), reached: reached(&exchanges), written: Vec::new() }
}

fn reached(exchanges: &[Exchange]) -> BTreeMap<&'static str, u64> {
    let mut reached: BTreeMap<_, _> = REACHED.iter().map(|(what, _)| (*what, 0)).collect();
    let mut count = |what| *reached.entry(what).or_default() += 1;
    for Exchange { credential, request, answer, messages, .. } in exchanges {
        match (credential, request, answer) {
            (_, Request::Change(_), Answer::Served(_)) => count(CHANGED),
            _ if *credential == ADMIN => continue,
            (Credential::Token(_), _, Answer::Served(_)) => count(BY_TOKEN),
            (Credential::Password(..), _, Answer::Served(_)) => count(BY_PASSWORD),
            (Credential::Token(_), _, Answer::Unauthenticated) => count(TOKENS),
            (_, Request::Read { .. }, Answer::Forbidden) => count(READS),
            (_, Request::Write(Step::If { .. }), Answer::Forbidden) => count(TXNS),
            (_, Request::Watch { .. }, Answer::Forbidden) => count(WATCHES),
            _ => {}
        }
        for (_, says) in messages {
            match says {
                Says::Event { .. } => count(EVENTS),
                Says::Denied => count(ENDED),
                Says::Progress(_) => {}
            }
        }
    }
    reached
}
