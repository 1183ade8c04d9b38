//! What a test prints while libtest captures its output. Each test starts this binary again, for one ignored test.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_store::{Error, Store};
use quorate_store_sim::{Application, Process, check};

/// The standard error of a test up to the first line that contains `last`. The test is killed then.
fn output_until(test: &str, last: &str) -> String {
    let mut command = Command::new(std::env::current_exe().expect("the binary has a path"));
    command.args(["--ignored", "--exact", test]).stdout(Stdio::null()).stderr(Stdio::piped());
    for name in ["SIM_SEED", "SIM_SEEDS", "SIM_PLAN", "RUST_TEST_NOCAPTURE"] {
        command.env_remove(name);
    }
    let mut child = command.spawn().expect("the binary starts");
    let mut output = String::new();
    for line in BufReader::new(child.stderr.take().expect("it is piped")).lines().map_while(Result::ok) {
        output += &format!("{line}\n");
        if line.contains(last) {
            break;
        }
    }
    child.kill().expect("it is our child");
    child.wait().expect("it ends");
    assert!(output.contains(last), "no {last:?} in {output}");
    output
}

/// Holds a lock until it loses it, and keeps writing.
#[derive(Default)]
struct Holder;

impl Application for Holder {
    async fn run(&self, store: Store, _: Process) -> Result<(), Error> {
        let lock = store.lock("holder", Duration::from_secs(2)).await?;
        while store.timeout(Duration::from_millis(200), lock.lost()).await.is_none() {
            _ = store.put("holder-name", store.name()).await;
        }
        Err(Error::LockLost)
    }

    async fn verify(&self, _: Store) -> Result<(), String> {
        Ok(())
    }
}

#[test]
#[ignore = "another test runs it"]
fn passing() {
    check::<Holder>(0..4);
}

#[test]
fn pass_prints_what_the_seeds_reached() {
    let output = output_until("output::passing", "scaled to TTLs and timeouts of 2 s");
    assert!(output.contains("4 seeds passed, 2 of them twice"), "{output}");
    for what in ["leader changes", "locks lost", "unknown outcomes"] {
        assert!(output.contains(what) && !output.contains(&format!(" 0 {what}")), "no {what} in {output}");
    }
}

#[test]
fn violation_is_printed_before_shrinking_which_shows_progress() {
    let output = output_until("harness::violated_invariant_is_explained_with_the_log", "shrinking, run ");
    for part in ["violates: the application keeps its invariants", "two holders", "SIM_SEED=", "shrinking for at most"]
    {
        assert!(output.contains(part), "no {part:?} in {output}");
    }
}
