//! Checks a run's log and its clients' outcomes, and counts its coverage.

use std::collections::BTreeMap;

use quorate_check::etcd::request::{Write, WriteOutput};
use quorate_check::etcd::store::Store;
use quorate_check::etcd::watches::MessageKind;
use quorate_check::etcd::{Logged, Op, Operation, Outcome, attribution, leases, order, reads, responses, watches};
use quorate_check::history::Violation;
use quorate_check::log_order::{Entry, LogPosition, NO_PHANTOM};
use quorate_kv as kv;
use quorate_sim::subject::{Applied, CheckResult, Committed};

use super::{draw::NO_LEASE, translate};

/// The minimum of each coverage counter per thousand seeds.
pub const COVERAGE_MIN: [(&str, u64); 9] = [
    (SUCCEEDED, 10_000),
    (MISSED, 5_000),
    (HISTORICAL, 1_000),
    (CHANGES, 5_000),
    (PROGRESS, 5_000),
    (GAPS, 100),
    (RENEWED, 2_000),
    (EXPIRED, 100),
    (AUTO_COMPACTED, 50),
];

const SUCCEEDED: &str = "transactions that succeeded";
const MISSED: &str = "transactions that missed";
const HISTORICAL: &str = "reads of the past";
const CHANGES: &str = "messages of watches with changes";
const PROGRESS: &str = "messages of watches about their progress";
const GAPS: &str = "watches that ended since the history was gone";
const RENEWED: &str = "leases granted or renewed";
const EXPIRED: &str = "leases found to have expired";
const AUTO_COMPACTED: &str = "histories that were cut for their age";

pub(super) fn check_run(history: &[Operation], log: &Applied) -> CheckResult {
    let mut reached = coverage(history);
    match check(history, log) {
        Ok((store, written)) => {
            reached.insert(AUTO_COMPACTED, u64::from(store.compacted_by_age() > 0));
            CheckResult { violation: None, reached, written }
        }
        Err(violation) => CheckResult { violation: Some(violation), reached, written: Vec::new() },
    }
}

/// Applies all rules, those about the log first. Returns the final store, and the operations whose log index is known.
fn check(history: &[Operation], log: &Applied) -> Result<(Store, Vec<(usize, u64)>), Violation> {
    let entries: Vec<Logged> = log.commands.iter().map(decode).collect::<Result<_, _>>()?;
    let ticks: Vec<LogPosition> =
        log.ticks.iter().map(|(at, time)| LogPosition { index: at.index, term: at.term, time: *time }).collect();
    let store: Store = responses::check(&entries, &ticks)?;
    let written = attribution::check(&entries, history)?;
    leases::check(&entries, &ticks, history, &written)?;
    order::check(history, &written)?;
    reads::check(&store, history)?;
    watches::check(&store, history)?;
    Ok((store, written))
}

/// # Errors
/// If no client can have sent the command.
fn decode(committed: &Committed) -> Result<Logged, Violation> {
    let at = LogPosition { index: committed.at.index, term: committed.at.term, time: committed.time };
    let command = kv::KvCommand::decode(&committed.command).ok().and_then(|command| translate::write(&command));
    let response =
        kv::KvResponse::decode(&committed.response).ok().and_then(|response| translate::write_response(&response));
    match command.zip(response) {
        Some((command, response)) => Ok(Entry { at, serial: at.index, command, response }),
        None => Err(Violation::new(NO_PHANTOM, format!("no client sent the command applied at {at}"), [])),
    }
}

fn coverage(history: &[Operation]) -> BTreeMap<&'static str, u64> {
    let mut reached: BTreeMap<_, _> = COVERAGE_MIN.iter().map(|(what, _)| (*what, 0)).collect();
    let mut count = |what| *reached.entry(what).or_default() += 1;
    for operation in history {
        match (&operation.op, &operation.outcome) {
            (Op::Write(write), Outcome::Written(response)) => match (write, &response.outcome) {
                (_, Ok(WriteOutput::Txn(true, _))) => count(SUCCEEDED),
                (_, Ok(WriteOutput::Txn(false, _))) => count(MISSED),
                // A client without a lease renews one that never existed.
                (Write::Renew(ids), _) if ids[..] == [NO_LEASE] => {}
                (_, Ok(WriteOutput::Ttls(ttls))) => count(if ttls[..] == [0] { EXPIRED } else { RENEWED }),
                _ => {}
            },
            (Op::Read { range, .. }, Outcome::Read(_)) if range.revision > 0 => count(HISTORICAL),
            (Op::Watch(watch), _) => watch.told.messages().iter().for_each(|message| match message.says {
                MessageKind::Changes(_) => count(CHANGES),
                MessageKind::Progress => count(PROGRESS),
                MessageKind::Compacted(_) => count(GAPS),
                MessageKind::Begun | MessageKind::Ended(_) => {}
            }),
            _ => {}
        }
    }
    reached
}
