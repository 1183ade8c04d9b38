//! The scheduler in the simulator.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use quorate_store::{Error, Store};
use quorate_store_sim::{Application, Process, check};

use crate::schedule;

/// The node that performed each run.
#[derive(Default)]
struct Runs(Mutex<BTreeMap<u64, String>>);

impl Application for Runs {
    async fn run(&self, store: Store, process: Process) -> Result<(), Error> {
        let work = |job: &str, run| {
            let earlier = self.0.lock().expect("no panic").insert(run, store.name().to_owned());
            process.ensure(earlier.is_none(), || format!("{job} run {run} was already done by {earlier:?}"));
        };
        schedule(&store, "report", 200, work).await
    }

    async fn verify(&self, store: Store) -> Result<(), String> {
        let runs = || self.0.lock().expect("no panic").len();
        let before = runs();
        store.sleep(Duration::from_secs(1)).await;
        if runs() > before { Ok(()) } else { Err(format!("the job has stopped after {before} runs")) }
    }
}

#[test]
fn no_run_is_done_twice_and_the_job_resumes() {
    check::<Runs>(0..30);
}
