//! Replicas are deterministic state machines (Raft §2; Schneider 1990, "Implementing fault-tolerant services using the
//! state machine approach"): the same commands in the same order give the same responses and the same state.

use std::collections::BTreeMap;

use super::{At, disagreement, violation};
use crate::history::Violation;

/// Replicas that applied the same entries are equal.
pub const STATE_MACHINE_EQUALITY: &str = "state machine equality";

/// The effect of applying one command, as hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effect {
    /// The hash of the response.
    pub response_hash: u64,
    /// The hash of the changed keys with their new values, in any order.
    pub changes_hash: u64,
}

/// After the same entries all replicas have the same state, and every command had the same effect on each.
#[derive(Clone, Debug, Default)]
pub struct StateMachineEquality {
    states: BTreeMap<u64, (u64, At)>,
    effects: BTreeMap<u64, (Effect, At)>,
}

impl StateMachineEquality {
    /// The state of `at.node` has the hash `state_hash` after it applied everything up to `applied`.
    ///
    /// # Errors
    /// Another state has been observed after that entry.
    pub fn observe(&mut self, at: At, applied: u64, state_hash: u64) -> Result<(), Violation> {
        let Some((_, before)) = disagreement(&mut self.states, applied, state_hash, at) else { return Ok(()) };
        violation(
            STATE_MACHINE_EQUALITY,
            format!("after index {applied} the state of {at} differs from that of {before}"),
        )
    }

    /// The command at `index` had this effect at `at.node`. The command must be known to be the same on all nodes.
    ///
    /// # Errors
    /// The effect differed on another node: `apply` is not a function of its arguments, or the prior states differed.
    pub fn observe_effect(&mut self, at: At, index: u64, effect: Effect) -> Result<(), Violation> {
        let Some((other, before)) = disagreement(&mut self.effects, index, effect, at) else { return Ok(()) };
        let what = match (other.response_hash != effect.response_hash, other.changes_hash != effect.changes_hash) {
            (true, true) => "responded differently and changed the state differently",
            (true, false) => "responded differently",
            _ => "changed the state differently",
        };
        let explanation = format!(
            "the command at index {index} {what} at {at} than at {before}. Perhaps apply depends on more than the \
             command and the state: a field of the state machine, a static, the clock. Or the states differed before"
        );
        violation(STATE_MACHINE_EQUALITY, explanation)
    }
}
