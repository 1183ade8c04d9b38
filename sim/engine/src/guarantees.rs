//! Guarantees beyond safety: availability in [maintenance](Maintenance) runs, and a cluster time that never runs fast.

use std::time::Duration;

use quorate_check::cluster_time::{self, Write};
use quorate_check::history::{Operation, Violation};
use quorate_core::config::CLOCK_DRIFT_PER_MILLE;

use crate::client::OpHistory;
use crate::plan::{Maintenance, RunPlan};
use crate::property::{ALL_WRITES_COMPLETE, SERVES_WITH_A_QUORUM};
use crate::subject::{Applied, OpStatus, Subject};

/// Checks availability in the client history.
pub(crate) fn check<S: Subject>(plan: &RunPlan, history: &OpHistory<S>) -> Result<(), Violation> {
    let first = |wanted: OpStatus, from_ns| {
        // Client 0 only checks whether the cluster has healed.
        let clients = history.iter().enumerate().filter(|(_, operation)| operation.client != 0);
        let mut late = clients.filter(|(_, operation)| operation.invoke_ns >= from_ns);
        late.find(|(_, operation)| S::fate(&operation.outcome) == wanted).map(|(index, _)| index)
    };
    let found = match plan.maintenance() {
        Some(Maintenance::OneByOne) => {
            let text = "the outcome of this write is unknown, although there was no fault";
            first(OpStatus::Unknown, 0).map(|index| (ALL_WRITES_COMPLETE, text, index))
        }
        Some(Maintenance::OneMissing { from_ms }) => {
            let from_ns = from_ms * 1_000_000;
            let text = "this request was rejected, although a quorum was available and there was no fault";
            let rejected = first(OpStatus::NotApplied, from_ns).or_else(|| first(OpStatus::Unknown, from_ns));
            rejected.map(|index| (SERVES_WITH_A_QUORUM, text, index))
        }
        Some(Maintenance::AllAtOnce | Maintenance::SlowCommand) | None => None,
    };
    found.map_or(Ok(()), |(property, text, index)| Err(Violation::new(property, text.to_owned(), [index])))
}

/// Checks the cluster time of acknowledged writes, each given by its operation and its log index.
pub(crate) fn check_time<S: Subject>(
    plan: &RunPlan,
    history: &OpHistory<S>,
    written: &[(usize, u64)],
    log: &Applied,
) -> Result<(), Violation> {
    let write = |&(operation, index): &(usize, u64)| {
        let at = log.commands.binary_search_by_key(&index, |command| command.at.index).ok()?;
        let &Operation { invoke_ns, complete_ns, .. } = history.get(operation)?;
        let write = Write { operation, invoke_ns, complete_ns: complete_ns?, time: log.commands[at].time };
        Some((index, write))
    };
    let mut writes: Vec<(u64, Write)> = written.iter().filter_map(write).collect();
    writes.sort_unstable_by_key(|(index, _)| *index);
    let writes: Vec<Write> = writes.into_iter().map(|(_, write)| write).collect();
    cluster_time::check(&writes, CLOCK_DRIFT_PER_MILLE, Duration::from_millis(1) + plan.clock_step_gain_max())
}
