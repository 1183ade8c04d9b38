//! A user's state machine whose responses are correct, and whose work may grow with its state.

use std::time::Duration;

use quorate_core::Context;
use quorate_core::typed::{State, StateMachine, Table};
use quorate_sim::SplitMix;
use quorate_sim::cost::Costs;
use quorate_sim::harness::{TrialSubject, Typed, TypedTrial, check, find_violation};
use quorate_sim::plan::RunPlan;
use quorate_sim::property::COMMAND_IS_BOUNDED;
use quorate_sim::run::run_plan;
use serde::{Deserialize, Serialize};

/// The rows that one command adds, and the most that it may visit.
const BATCH: u64 = 10;
const ROWS_MAX: u64 = 50;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum ListCommand {
    Append,
    Count,
}

const ITEMS: Table<u64, ()> = Table::new("items");

pub(crate) struct List {
    counts_by_scan: bool,
}

impl StateMachine for List {
    type Command = ListCommand;
    type Response = u64;

    fn apply(&self, _: &Context, command: ListCommand, state: &mut State<'_>) -> u64 {
        let len = ITEMS.last(state).map_or(0, |(last, ())| last + 1);
        match command {
            ListCommand::Append => {
                for item in len..len + BATCH {
                    ITEMS.insert(state, &item, &());
                }
            }
            ListCommand::Count if self.counts_by_scan => return ITEMS.iter(state).count() as u64,
            ListCommand::Count => {}
        }
        len
    }
}

pub(crate) struct Lists {
    counts_by_scan: bool,
    costs: Costs,
}

impl TypedTrial for Lists {
    type Machine = List;
    type Model = u64;

    fn machine(&self) -> List {
        List { counts_by_scan: self.counts_by_scan }
    }

    fn draw(&self, rng: &mut SplitMix) -> ListCommand {
        if rng.chance(700) { ListCommand::Append } else { ListCommand::Count }
    }

    fn expect(&self, _: &Context, len: &mut u64, command: ListCommand) -> u64 {
        let before = *len;
        *len += if matches!(command, ListCommand::Append) { BATCH } else { 0 };
        before
    }

    fn costs(&self) -> Costs {
        self.costs
    }
}

pub(crate) fn limited(counts_by_scan: bool) -> Typed<Lists> {
    Typed(Lists { counts_by_scan, costs: Costs::default().with_command_rows_max(ROWS_MAX) })
}

#[test]
fn bounded_commands_pass() {
    check(limited(false), 0..5);
}

#[test]
fn a_command_that_scans_the_state_is_reported_with_its_rows() {
    let violation = find_violation(limited(true), 0..5).and_then(|report| report.violation).expect("it is found");
    assert_eq!(violation.property, COMMAND_IS_BOUNDED);
    for part in ["this command visited ", "the limit is 50 rows", "Count"] {
        assert!(violation.explanation.contains(part), "{part:?} is missing in: {}", violation.explanation);
    }
}

#[test]
fn a_limit_changes_no_schedule_and_a_price_does() {
    let hash = |costs| {
        let report = run_plan(&TrialSubject::new(Typed(Lists { counts_by_scan: false, costs })), &quiet_plan(), 0);
        assert_eq!(report.violation, None);
        report.hash
    };
    let free = Costs::default();
    assert_eq!(hash(free), hash(free.with_command_rows_max(ROWS_MAX)));
    assert_ne!(hash(free), hash(free.with_row_price(Duration::from_micros(100))));
}

/// Too short for a commit of the store, so no row is read from the disk.
fn quiet_plan() -> RunPlan {
    RunPlan::parse("(seed: 1, nodes: 3, heal_ms: 2000)").expect("it is a plan")
}
