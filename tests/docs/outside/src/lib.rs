//! A queue of jobs. Each job is taken by one worker, the most urgent job first.

use quorate::Context;
use quorate::typed::{Cell, State, StateMachine, Table};
use serde::{Deserialize, Serialize};

/// The jobs, ordered by priority, then by age.
pub const JOBS: Table<(u8, u64), String> = Table::new("jobs");
const ADDED: Cell<u64> = Cell::new("added");

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    Add { job: String, priority: u8 },
    Take,
}

pub struct Jobs;

impl StateMachine for Jobs {
    type Command = Command;
    /// The job that was taken.
    type Response = Option<String>;

    fn apply(&self, _: &Context, command: Command, state: &mut State<'_>) -> Option<String> {
        match command {
            Command::Add { job, priority } => {
                let number = ADDED.update(state, |added| added.unwrap_or(0) + 1);
                // The bug: all jobs after the tenth get the number of the tenth.
                let number = if cfg!(feature = "bug") { number.min(10) } else { number };
                JOBS.insert(state, &(priority, number), &job);
                None
            }
            Command::Take => {
                let (place, job) = JOBS.first(state)?;
                JOBS.remove(state, &place);
                Some(job)
            }
        }
    }
}
