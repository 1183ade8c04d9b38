//! What a client remembers: tokens, and how far the store is.

use std::collections::BTreeMap;

use quorate_check::rights::exchange::{Answer, Credential};
use quorate_check::rights::request::Request;
use quorate_sim::SplitMix;

use super::draw::founding;
use super::op::{Op, Outcome, Purpose};

#[derive(Debug, Default)]
pub struct Memory {
    has_founded: bool,
    /// The last token of each user, and whether it was refused.
    tokens: BTreeMap<&'static str, (String, bool)>,
    revision: u64,
}

impl Memory {
    /// Puts tokens and revisions into an operation. Now and then a token is tried again that was refused.
    pub(super) fn complete(&self, mut op: Op, rng: &mut SplitMix) -> Op {
        if op.purpose == Purpose::WorkOfFounder && !self.has_founded {
            return founding(rng);
        }
        for call in op.lanes.iter_mut().flatten() {
            if let Request::Read { revision: old @ 1.., .. } | Request::Watch { from: old @ 1.., .. } =
                &mut call.request
            {
                *old = self.revision.saturating_sub(rng.below(8)).max(1);
            }
            if let Credential::Password(user, _) = call.credential
                && let Some((token, was_refused)) = self.tokens.get(user).filter(|_| call.logs_in)
                && (!was_refused || rng.chance(300))
            {
                call.credential = Credential::Token(token.clone());
            }
        }
        op
    }

    pub(super) fn remember(&mut self, op: &Op, outcome: &Outcome) {
        if let (Purpose::Founding, Outcome::Answered(answers)) = (op.purpose, outcome) {
            self.has_founded = answers.len() == op.lanes.iter().flatten().count();
        }
        for exchange in op.told.exchanges().iter() {
            match (&exchange.credential, &exchange.answer) {
                (_, Answer::Served(Some(revision))) => self.revision = self.revision.max(*revision),
                (Credential::Password(user, _), Answer::Token(token)) => {
                    self.tokens.insert(*user, (token.clone(), false));
                }
                (Credential::Token(refused), Answer::Unauthenticated) => {
                    self.tokens.values_mut().for_each(|(token, was_refused)| *was_refused |= token == refused);
                }
                _ => {}
            }
        }
    }
}
