//! A client's state: its tokens and the last revision that it saw.

use std::collections::BTreeMap;

use quorate_check::auth::exchange::{AuthResult, Credential};
use quorate_check::auth::request::Request;
use quorate_sim::SplitMix;

use super::draw::setup;
use super::op::{Op, OpPurpose, Outcome};

#[derive(Debug, Default)]
pub struct ClientState {
    is_set_up: bool,
    /// The last token of each user, and whether it was rejected.
    tokens: BTreeMap<&'static str, (String, bool)>,
    revision: u64,
}

impl ClientState {
    /// Fills tokens and revisions into an operation. Occasionally reuses a rejected token.
    pub(super) fn fill_in(&self, mut op: Op, rng: &mut SplitMix) -> Op {
        if op.purpose == OpPurpose::WorkAfterSetup && !self.is_set_up {
            return setup(rng);
        }
        for call in op.lanes.iter_mut().flatten() {
            if let Request::Read { revision: old @ 1.., .. } | Request::Watch { from: old @ 1.., .. } =
                &mut call.request
            {
                *old = self.revision.saturating_sub(rng.below(8)).max(1);
            }
            if let Credential::Password(user, _) = call.credential
                && let Some((token, was_rejected)) = self.tokens.get(user).filter(|_| call.logs_in)
                && (!was_rejected || rng.chance(300))
            {
                call.credential = Credential::Token(token.clone());
            }
        }
        op
    }

    pub(super) fn update(&mut self, op: &Op, outcome: &Outcome) {
        if let (OpPurpose::Setup, Outcome::Responded(responses)) = (op.purpose, outcome) {
            self.is_set_up = responses.len() == op.lanes.iter().flatten().count();
        }
        for exchange in op.log.exchanges().iter() {
            match (&exchange.credential, &exchange.answer) {
                (_, AuthResult::Served(Some(revision))) => self.revision = self.revision.max(*revision),
                (Credential::Password(user, _), AuthResult::Token(token)) => {
                    self.tokens.insert(*user, (token.clone(), false));
                }
                (Credential::Token(rejected), AuthResult::Unauthenticated) => {
                    self.tokens.values_mut().for_each(|(token, was_rejected)| *was_rejected |= token == rejected);
                }
                _ => {}
            }
        }
    }
}
