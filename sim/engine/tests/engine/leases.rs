//! A user's state machine with leases: they expire without a request, on all replicas at the same entry, never early.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::Context;
use quorate_core::typed::{State, StateMachine, Table};
use quorate_sim::SplitMix;
use quorate_sim::harness::{Typed, TypedTrial, check, find_violation};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum LeaseCommand {
    /// Takes a lease for `lasts_ms`, or renews it.
    Take { lease: u8, lasts_ms: u64 },
    /// Returns the leases that have not expired.
    List,
}

const LEASES: Table<u8, Duration> = Table::new("leases");
const ENDS: Table<(Duration, u8), ()> = Table::new("ends");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    None,
    /// A renewed lease keeps its old deadline, and expires then.
    EndsAtItsFirstDeadline,
}

struct Leases(Bug);

impl StateMachine for Leases {
    type Command = LeaseCommand;
    type Response = Vec<u8>;

    fn apply(&self, context: &Context, command: LeaseCommand, state: &mut State<'_>) -> Vec<u8> {
        let LeaseCommand::Take { lease, lasts_ms } = command else {
            return LEASES.iter(state).map(|(lease, _)| lease).collect();
        };
        if let Some(ends) = LEASES.get(state, &lease)
            && self.0 != Bug::EndsAtItsFirstDeadline
        {
            ENDS.remove(state, &(ends, lease));
        }
        let ends = context.time + Duration::from_millis(lasts_ms);
        LEASES.insert(state, &lease, &ends);
        ENDS.insert(state, &(ends, lease), &());
        vec![]
    }

    fn next_deadline(&self, _: &Context, state: &State<'_>) -> Option<Duration> {
        ENDS.first(state).map(|((ends, _), ())| ends)
    }

    /// One at a time: the rest is done by later calls.
    fn on_deadline(&self, context: &Context, state: &mut State<'_>) {
        if let Some(((ends, lease), ())) = ENDS.first(state)
            && ends <= context.time
        {
            ENDS.remove(state, &(ends, lease));
            LEASES.remove(state, &lease);
        }
    }
}

/// The model keeps each lease's expiry time.
struct LeaseClients(Bug);

impl TypedTrial for LeaseClients {
    type Machine = Leases;
    type Model = BTreeMap<u8, Duration>;

    fn machine(&self) -> Leases {
        Leases(self.0)
    }

    fn draw(&self, rng: &mut SplitMix) -> LeaseCommand {
        if rng.chance(600) {
            LeaseCommand::Take { lease: rng.below(6) as u8, lasts_ms: rng.skewed(50, 3_000) }
        } else {
            LeaseCommand::List
        }
    }

    fn expect(&self, context: &Context, leases: &mut Self::Model, command: LeaseCommand) -> Vec<u8> {
        match command {
            LeaseCommand::Take { lease, lasts_ms } => {
                _ = leases.insert(lease, context.time + Duration::from_millis(lasts_ms))
            }
            LeaseCommand::List => return leases.keys().copied().collect(),
        }
        vec![]
    }

    fn expect_deadline(&self, context: &Context, leases: &mut Self::Model) {
        let first = leases.iter().map(|(lease, ends)| (*ends, *lease)).min();
        if let Some((_, lease)) = first.filter(|(ends, _)| *ends <= context.time) {
            leases.remove(&lease);
        }
    }

    fn read(&self, state: &State<'_>) -> String {
        format!("{:?}", LEASES.iter(state).map(|(lease, _)| lease).collect::<Vec<_>>())
    }

    fn expect_read(&self, leases: &Self::Model) -> String {
        format!("{:?}", leases.keys().collect::<Vec<_>>())
    }
}

#[test]
fn leases_expire_and_never_early() {
    check(Typed(LeaseClients(Bug::None)), 0..20);
}

#[test]
fn early_lease_expiry_is_found() {
    let report = find_violation(Typed(LeaseClients(Bug::EndsAtItsFirstDeadline)), 0..20).expect("it is found");
    println!("seed {}: {}", report.seed, report.violation.expect("it was found"));
}
