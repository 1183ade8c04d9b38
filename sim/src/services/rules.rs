//! Checks a run, and counts its coverage.

use std::collections::BTreeMap;

use quorate_check::history::Violation;
use quorate_sim::subject::{Applied, CheckResult, VersionsByIndex};

use super::mvcc::RevisionHistory;
use super::op::{Op, Operation, Outcome};
use super::{members, queues};

/// The minimum of each coverage counter per thousand seeds.
pub const COVERAGE_MIN: [(&str, u64); 8] = [
    (HELD, 2_000),
    (WAITED, 300),
    (TIMED_OUT, 2_000),
    (OBSERVED, 100),
    (COMPARED, 500),
    (NO_SPACE, 500),
    (CHANGED, 1_000),
    (ALARMS, 300),
];

const HELD: &str = "locks and elections won";
const WAITED: &str = "elections won after waiting";
const TIMED_OUT: &str = "clients that gave up waiting";
const OBSERVED: &str = "observers that saw a change";
const COMPARED: &str = "hashes compared";
const NO_SPACE: &str = "requests refused for want of space";
const CHANGED: &str = "members added, updated or removed by clients";
const ALARMS: &str = "alarms raised";

const READS_OWN_WRITES: &str = "a node shows the writes that it has answered";
const HASHES_AGREE: &str = "hashes of the same revision and compaction are equal";

pub(super) fn check_run(history: &[Operation], log: &Applied, versions: &VersionsByIndex) -> CheckResult {
    let (checked, mut reached) = (check(history, log, versions), coverage(history));
    reached.insert(COMPARED, checked.as_ref().copied().unwrap_or_default());
    CheckResult { violation: checked.err(), reached, written: Vec::new() }
}

/// Returns how many hashes were compared.
fn check(history: &[Operation], log: &Applied, versions: &VersionsByIndex) -> Result<u64, Violation> {
    queues::check(&RevisionHistory::of(log, versions)?, history)?;
    members::check(history)?;
    if let Some(index) = history.iter().position(|operation| matches!(operation.outcome, Outcome::StaleRead(_))) {
        return Err(Violation::new(READS_OWN_WRITES, "a later serializable read missed the write".to_owned(), [index]));
    }
    compare_hashes(history)
}

fn compare_hashes(history: &[Operation]) -> Result<u64, Violation> {
    let (mut hashes, mut compared) = (BTreeMap::new(), 0);
    for (index, operation) in history.iter().enumerate() {
        let Outcome::Hashed { revision, compacted, hash } = operation.outcome else { continue };
        let Some((other, known)) = hashes.insert((revision, compacted), (index, hash)) else { continue };
        if known != hash {
            return Err(Violation::new(
                HASHES_AGREE,
                format!("revision {revision} has two different hashes"),
                [other, index],
            ));
        }
        compared += 1;
    }
    Ok(compared)
}

fn coverage(history: &[Operation]) -> BTreeMap<&'static str, u64> {
    let mut reached: BTreeMap<_, _> = COVERAGE_MIN.iter().map(|(what, _)| (*what, 0)).collect();
    let mut count = |what| *reached.entry(what).or_default() += 1;
    for operation in history {
        match (&operation.op, &operation.outcome) {
            (_, Outcome::Acquired(held)) => {
                count(HELD);
                if held.created.is_some_and(|created| created < held.revision) {
                    count(WAITED);
                }
            }
            (_, Outcome::TimedOut) => count(TIMED_OUT),
            (_, Outcome::Observed(all)) if all.len() > 1 => count(OBSERVED),
            (_, Outcome::NoSpace) => count(NO_SPACE),
            (_, Outcome::Added(_)) | (Op::Update { .. } | Op::Remove(_), Outcome::Done(_)) => count(CHANGED),
            (Op::RaiseAlarm(_), Outcome::Done(_)) => count(ALARMS),
            _ => {}
        }
    }
    reached
}
