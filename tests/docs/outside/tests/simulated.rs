//! Runs the queue in the simulator under thousands of faults, and compares it with a simple model.

use jobs::{Command, JOBS, Jobs};
use quorate::Context;
use quorate::typed::State;
use quorate_sim::SplitMix;
use quorate_sim::harness::{Typed, TypedTrial, check};

struct Workers;

impl TypedTrial for Workers {
    type Machine = Jobs;
    type Model = Vec<(u8, String)>;

    fn machine(&self) -> Jobs {
        Jobs
    }

    fn draw(&self, rng: &mut SplitMix) -> Command {
        if rng.chance(600) {
            Command::Add { job: format!("job {}", rng.below(1000)), priority: rng.below(3) as u8 }
        } else {
            Command::Take
        }
    }

    fn expect(&self, _: &Context, jobs: &mut Self::Model, command: Command) -> Option<String> {
        match command {
            Command::Add { job, priority } => jobs.push((priority, job)),
            // The oldest of the most urgent jobs.
            Command::Take => {
                let first = (0..jobs.len()).min_by_key(|at| jobs[*at].0)?;
                return Some(jobs.remove(first).1);
            }
        }
        None
    }

    fn read(&self, state: &State<'_>) -> String {
        JOBS.iter(state).count().to_string()
    }

    fn expect_read(&self, jobs: &Self::Model) -> String {
        jobs.len().to_string()
    }
}

#[test]
fn every_job_is_done_once_and_in_order() {
    check(Typed(Workers), 0..30);
}
