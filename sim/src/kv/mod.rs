//! The default workload (`--api rest`): clients of the key-value store, through the production REST router.

mod client;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use bytes::Bytes;
use quorate::{Health, Node};
use quorate_check::history::{Condition, Consistency, Guard, ListVia, Op, Operation, Outcome, Violation};
use quorate_check::log_order::{self, Entry, LogPosition, NO_PHANTOM, kv_model};
use quorate_check::revision_order::{self, Evidence, LogWrite};
use quorate_core::StateMachine;
use quorate_kv::{self as kv, KvCommand, KvOutcome, KvResponse, Limits};
use quorate_sim::plan::{RunPlan, Workload};
use quorate_sim::platform::SimPlatform;
use quorate_sim::run::RunReportOf;
use quorate_sim::scenario::Step;
use quorate_sim::subject::{Applied, CheckResult, Committed, OpResponse, OpStatus, Serials, Subject};
use quorate_sim::{Recorded, SplitMix};

/// The key-value store as a [`Subject`].
#[derive(Clone, Copy, Debug, Default)]
pub struct KvSubject;

/// The report of a run.
pub type Report = RunReportOf<KvSubject>;

/// Runs a plan against the store: [`quorate_sim::run::run_plan`], compiled only once for all callers.
pub fn run(plan: &RunPlan, trace_keep: usize) -> Report {
    quorate_sim::run::run_plan(&KvSubject, plan, trace_keep)
}

/// Runs a plan and also returns its trace: [`quorate_sim::run::record_plan`].
pub fn record(plan: &RunPlan) -> (Report, Vec<Recorded>) {
    quorate_sim::run::record_plan(&KvSubject, plan)
}

/// Runs the steps of a scenario on a cluster of this many nodes.
pub fn play(seed: u64, nodes: u32, steps: &[Step]) -> Report {
    quorate_sim::run::run_scenario(&KvSubject, seed, nodes, steps)
}

/// The approximate size limit of a list page. A value has up to 30,000 bytes.
const PAGE_BYTES_MAX: usize = 50_000;

/// Keys that differ only in characters that software tends to strip, normalise or decode.
const ODD_NAMES: [&str; 8] = ["k0", "k0/", "K0", "k0//", "k%30", "k 0", "k+0", "k0/\u{e4}?#&="];

/// Prefixes of some of these names.
const PREFIXES: [&str; 4] = ["k", "k0", "k0/", ""];

/// The minimum of each coverage counter per thousand seeds.
pub const COVERAGE_MIN: [(&str, u64); 2] = [(APPLIED, 3_000), (MISSED, 4_000)];

const APPLIED: &str = "conditional writes that were carried out";
const MISSED: &str = "conditional writes that missed";

impl Subject for KvSubject {
    type Service = Router;
    type Op = Op;
    type Outcome = Outcome;
    /// Key → its last seen value and mod revision. Keys that were last seen missing have no entry.
    type Memory = BTreeMap<String, (String, u64)>;

    const NOT_APPLIED: Outcome = Outcome::NotApplied;

    fn machine(&self) -> Arc<dyn StateMachine> {
        Arc::new(kv::Kv)
    }

    fn serve(&self, node: &Node<SimPlatform>) -> Router {
        // With large values, pages are also limited by size.
        quorate_server::app(node.clone(), Limits { page_bytes_max: PAGE_BYTES_MAX, ..Limits::default() })
    }

    fn draw(&self, workload: &Workload, rng: &mut SplitMix, serials: &mut Serials) -> Op {
        let key = key_name(rng.below(u64::from(workload.keys)), workload.odd_names);
        if rng.chance(workload.read_per_mille) {
            let stale = rng.chance(workload.stale_per_mille);
            let consistency = if stale { Consistency::Stale } else { Consistency::Linearizable };
            return if rng.chance(100) {
                let prefix = if workload.odd_names { PREFIXES[rng.below(4) as usize] } else { "k" };
                // No random number is drawn if backups are disabled, so that older plans keep their runs.
                let via = match workload.backup_per_mille > 0 && rng.chance(workload.backup_per_mille) {
                    true => ListVia::Backup,
                    false => ListVia::Pages(Some(workload.page_items).filter(|items| *items > 0)),
                };
                Op::List { prefix: prefix.to_owned(), consistency, via }
            } else {
                let revalidates = !stale && rng.chance(workload.revalidate_per_mille);
                Op::Get { key, consistency, revalidates }
            };
        }
        if rng.chance(workload.delete_per_mille) {
            return Op::Delete { key, guard: None };
        }
        Op::Put { key, value: value(serials, workload.padding_bytes), guard: None }
    }

    /// Adds a precondition, mostly that of counters and locks: the key is as the client last saw it.
    fn hang(&self, mut op: Op, state: &Self::Memory, workload: &Workload, rng: &mut SplitMix) -> Op {
        if let Op::Put { key, guard, .. } | Op::Delete { key, guard } = &mut op
            && rng.chance(workload.conditional_per_mille)
        {
            let seen = state.get(key.as_str()).filter(|_| rng.chance(850));
            let (value, mod_revision) = seen.map(|(value, revision)| (value.clone(), *revision)).unzip();
            *guard = Some(Guard { value, condition: Condition { mod_revision, is: rng.chance(850) } });
        }
        op
    }

    fn remember(&self, state: &mut Self::Memory, op: &Op, outcome: &Outcome) {
        match (op, outcome) {
            (Op::Put { key, value, .. }, Outcome::Put { revision, .. }) => {
                state.insert(key.clone(), (value.clone(), *revision));
            }
            (Op::Get { key, .. }, Outcome::Get { .. })
            | (Op::Delete { key, .. }, Outcome::Delete { .. })
            | (Op::Put { key, .. } | Op::Delete { key, .. }, Outcome::Missed { mod_revision: None, .. }) => {
                state.remove(key);
            }
            (Op::List { prefix, .. }, Outcome::List { .. }) => state.retain(|key, _| !key.starts_with(prefix)),
            _ => {}
        }
        let seen = outcome.items().iter().map(|item| (item.key.clone(), (item.value.clone(), item.mod_revision)));
        state.extend(seen);
    }

    fn again(&self, op: Op, workload: &Workload, serials: &mut Serials) -> Op {
        match op {
            Op::Put { key, guard, .. } => Op::Put { key, value: value(serials, workload.padding_bytes), guard },
            other => other,
        }
    }

    fn probe_write(&self, _rng: &mut SplitMix, serials: &mut Serials) -> Op {
        Op::Put { key: "alive".to_owned(), value: value(serials, 0), guard: None }
    }

    fn probe_read(&self, _rng: &mut SplitMix, _serials: &mut Serials) -> Option<Op> {
        Some(Op::List { prefix: String::new(), consistency: Consistency::Linearizable, via: ListVia::Pages(None) })
    }

    fn is_write(op: &Op) -> bool {
        op.is_write()
    }

    fn fate(outcome: &Outcome) -> OpStatus {
        match outcome {
            Outcome::NotApplied => OpStatus::NotApplied,
            Outcome::Unknown => OpStatus::Unknown,
            _ => OpStatus::Done,
        }
    }

    async fn ask(app: Router, op: Op) -> OpResponse<Outcome> {
        client::execute(app, op).await
    }

    async fn probe(app: Router) -> Option<Health> {
        client::probe(&app).await
    }

    fn command_in_words(command: &Bytes) -> String {
        let only = |condition: Option<kv::Condition>| condition.map_or(String::new(), |c| format!(" if it is {c}"));
        match KvCommand::decode(command) {
            Ok(KvCommand::Put(put)) => {
                format!("put {}={}{}", text(&put.request.key), text(&put.request.value), only(put.condition))
            }
            Ok(KvCommand::Delete { key, condition }) => format!("delete {}{}", text(&key), only(condition)),
            _ => format!("a command of {} B", command.len()),
        }
    }

    fn response_in_words(response: &Bytes) -> String {
        let Ok(KvResponse { revision, outcome }) = KvResponse::decode(response) else {
            return format!("a response of {} B", response.len());
        };
        match outcome {
            Ok(KvOutcome::Put { create_revision, version, .. }) => {
                format!("revision {revision}, created at {create_revision}, version {version}")
            }
            Ok(KvOutcome::Delete { deleted: false }) => format!("nothing there, revision {revision}"),
            Ok(KvOutcome::ConditionFailed { mod_revision }) => {
                let at = mod_revision.map_or("not there".to_owned(), |at| format!("at {at}"));
                format!("it is {at}, revision {revision}")
            }
            _ => format!("revision {revision}"),
        }
    }

    fn revision(outcome: &Outcome) -> Option<u64> {
        outcome.revision()
    }

    fn judge(&self, history: &[Operation], log: &Applied) -> CheckResult {
        let decoded: Vec<DecodedEntry> = match log.commands.iter().map(decode).collect() {
            Ok(decoded) => decoded,
            Err(violation) => return CheckResult { violation: Some(violation), ..CheckResult::default() },
        };
        let placed = decoded.iter().filter_map(|entry| Some((entry.0.at.index, effective(entry)?)));
        let (indexes, writes): (Vec<u64>, Vec<LogWrite>) = placed.unzip();
        let index_of: BTreeMap<u64, u64> = writes.iter().map(|write| write.revision).zip(indexes).collect();
        let made = |outcome: &Outcome| match outcome {
            Outcome::Put { revision, .. } | Outcome::Delete { revision, deleted: true } => {
                index_of.get(revision).copied()
            }
            _ => None,
        };
        let written = history.iter().enumerate().filter_map(|(index, it)| Some((index, made(&it.outcome)?))).collect();
        let evidence = Evidence { log: Some(&writes), base_revision: 0 };
        // Two independent checks: one by revisions, the other by replaying the log.
        let violation = revision_order::check(history, evidence).err().or_else(|| check_responses(&decoded).err());
        let conditional = |missed| {
            let with =
                |operation: &&Operation| operation.op.guard().is_some() && operation.outcome.revision().is_some();
            let is = |operation: &&Operation| matches!(operation.outcome, Outcome::Missed { .. }) == missed;
            history.iter().filter(with).filter(is).count() as u64
        };
        let reached = BTreeMap::from([(APPLIED, conditional(false)), (MISSED, conditional(true))]);
        CheckResult { violation, reached, written }
    }
}

fn key_name(number: u64, odd: bool) -> String {
    let name = ODD_NAMES.get(number as usize).filter(|_| odd);
    name.map_or_else(|| format!("k{number}"), |name| (*name).to_owned())
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// A unique value.
fn value(serials: &mut Serials, padding_bytes: usize) -> String {
    let serial = serials.take();
    format!("\"c{}-{serial}{}\"", serials.client, "x".repeat(padding_bytes))
}

/// A command of the log, and the value that it writes.
type DecodedEntry = (Entry<kv_model::Command, kv_model::Response>, Option<String>);

/// # Errors
/// If no client of the store could have sent the command.
fn decode(committed: &Committed) -> Result<DecodedEntry, Violation> {
    let (index, term) = (committed.at.index, committed.at.term);
    let phantom = |what: &str| {
        Violation::new(
            NO_PHANTOM,
            format!("the command applied at {term}.{index} has a {what} that no client sent"),
            [],
        )
    };
    let response = KvResponse::decode(&committed.response).map_err(|_| phantom("response"))?;
    let revision = response.revision;
    let response = match response.outcome {
        Ok(KvOutcome::Put { create_revision, version, .. }) => {
            kv_model::Response::Put { revision, create_revision, version }
        }
        Ok(KvOutcome::Delete { deleted }) => kv_model::Response::Delete { revision, deleted },
        Ok(KvOutcome::ConditionFailed { mod_revision }) => kv_model::Response::Missed { revision, mod_revision },
        other => kv_model::Response::Other(format!("{other:?}")),
    };
    let model = |condition: Option<kv::Condition>| {
        condition.map(|condition| model_condition(&condition).ok_or_else(|| phantom("condition"))).transpose()
    };
    let (command, value) = match KvCommand::decode(&committed.command) {
        Ok(KvCommand::Put(put)) if put.is_document => {
            (kv_model::Command::Put(text(&put.request.key), model(put.condition)?), Some(text(&put.request.value)))
        }
        Ok(KvCommand::Delete { key, condition }) => (kv_model::Command::Delete(text(&key), model(condition)?), None),
        _ => return Err(phantom("command")),
    };
    let at = LogPosition { index, term, time: committed.time };
    Ok((Entry { at, serial: index, command, response }, value))
}

/// The model's condition; `None` if no simulated client sends such a condition.
fn model_condition(condition: &kv::Condition) -> Option<Condition> {
    let (mod_revision, is) = match condition {
        kv::Condition::Absent => (None, true),
        kv::Condition::Present => (None, false),
        kv::Condition::ChangedAt(at) => (Some(one(at)?), true),
        kv::Condition::NotChangedAt(at) => (Some(one(at)?), false),
    };
    Some(Condition { mod_revision, is })
}

fn one(revisions: &[u64]) -> Option<u64> {
    if let [revision] = revisions { Some(*revision) } else { None }
}

/// What a command changed in the store, according to its response; `None` if it changed nothing.
fn effective((entry, value): &DecodedEntry) -> Option<LogWrite> {
    match (&entry.command, &entry.response) {
        (kv_model::Command::Put(key, condition), kv_model::Response::Put { revision, .. })
        | (kv_model::Command::Delete(key, condition), kv_model::Response::Delete { revision, deleted: true }) => {
            Some(LogWrite { revision: *revision, key: key.clone(), value: value.clone(), condition: *condition })
        }
        _ => None,
    }
}

/// Checks that every response follows from the log before it.
fn check_responses(log: &[DecodedEntry]) -> Result<(), Violation> {
    let log: Vec<_> = log.iter().map(|(entry, _)| entry.clone()).collect();
    log_order::replay(&kv_model::KvModel, &log, &[], &[])
}
