//! Writes, reads, backups and defragmentation, from every process.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use openraft_rt::AsyncRuntime;
use quorate::inside::lock;
use quorate::{Consistency, DefragmentError, View, WriteError, typed};
use quorate_check::history::Violation;
use quorate_core::snapshot::{BackupVerifier, Part, PartReader};
use quorate_sim::platform::SimRuntime;

use super::history::{Call, Freshness, Read, Write, WriteOutcome};
use super::process::{Process, Shared};
use super::{BACKUPS, DEFRAGMENTATION, READS, WRITES, journal};
use crate::applications::host::eventually;

const REQUESTS_RETURN: &str = "every request to a Node returns";
const DATA_IS_INTACT: &str = "a response, a view or a backup has what the state machine wrote";
const STALE_READ_IS_LOCAL: &str = "a stale read waits for no other node";
const VIEW_IS_IMMUTABLE: &str = "a view does not change while it is held";
const READ_TIME_IS_ORDERED: &str = "the time of a read does not go back under one leader";
const FAILED_WRITES_ARE_COUNTED: &str = "the metrics count every failed write";
const DEFRAGMENTS: &str = "a defragmentation lacks space only on a disk with a fault";

/// The longest pause between two requests of a process.
const PAUSE_MS_MAX: u64 = 400;
/// The longest time for which a view is held.
const HOLD_MS_MAX: u64 = 1_500;
const NOTE_BYTES_MAX: u64 = 300;
/// Twice the time for which a backup waits for the disk.
const RETURNS_WITHIN: Duration = Duration::from_secs(120);

/// Starts requests until the faults end. Each has its own task, so that they overlap.
pub(super) async fn run(process: Process) {
    while process.pause(PAUSE_MS_MAX).await {
        let process = process.clone();
        let in_flight = process.shared.requests.clone();
        drop(SimRuntime::spawn(async move {
            request(&process).await;
            drop(in_flight);
        }));
    }
}

/// Waits for the requests that were in flight when the faults ended.
pub(super) async fn await_responses(shared: &Shared) -> Result<(), Violation> {
    let in_flight = || Arc::strong_count(&shared.requests) - 1;
    if eventually(RETURNS_WITHIN, || in_flight() == 0).await {
        return Ok(());
    }
    let text = format!("{} requests are in flight {} s after the recovery", in_flight(), RETURNS_WITHIN.as_secs());
    Err(Violation::new(REQUESTS_RETURN, text, []))
}

async fn request(process: &Process) {
    let has = |activity| process.shared.activities.has(activity);
    let consistency = if process.chance(600) { Consistency::Linearizable } else { Consistency::Stale };
    match process.between(0, 19) {
        0..8 if has(&WRITES) => write(process).await,
        8..12 if has(&READS) => read(process, consistency).await,
        draw @ 12..15 if has(&READS) => read_typed(process, consistency, draw == 14).await,
        15..17 if has(&READS) => read_time_twice(process).await,
        17..19 if has(&BACKUPS) => back_up(process, consistency).await,
        19 if has(&DEFRAGMENTATION) => defragment(process).await,
        _ => {}
    }
}

async fn write(process: &Process) {
    let number = lock(&process.shared.history).next_number();
    let command = journal::append(number, "n".repeat(process.between(0, NOTE_BYTES_MAX) as usize));
    let failed_before = process.node.metrics().writes_failed;
    let (call, result) = if process.chance(500) {
        let call = process.begin("calls of typed::Node::write");
        (call, process.typed.write(&command).await.map(|length| WriteOutcome::Applied { length, at: None }))
    } else {
        let call = process.begin("calls of Node::write");
        let written = process.node.write(typed::encode(&command).expect("a tuple can be encoded")).await;
        let outcome = written.map(|written| {
            let length = decoded(process, &call, typed::decode(&written.response));
            WriteOutcome::Applied { length, at: Some(written.log_id) }
        });
        (call, outcome)
    };
    let is_counted = result.is_ok() || process.node.metrics().writes_failed > failed_before;
    process.ensure(is_counted, FAILED_WRITES_ARE_COUNTED, || format!("does not count the failure of {call}"));
    let outcome = match result {
        Ok(outcome) => outcome,
        Err(WriteError::NotApplied(_)) => WriteOutcome::NotApplied,
        Err(WriteError::Unknown(_)) => return,
    };
    lock(&process.shared.history).writes.push(Write { call, number, outcome });
}

/// Takes a view, and reads it again after other writes, snapshots and defragmentations.
async fn read(process: &Process, consistency: Consistency) {
    let call = process.begin("calls of Node::read");
    let freshness = freshness(process, consistency);
    let view = match consistency {
        Consistency::Linearizable => process.node.read(consistency).await.ok(),
        Consistency::Stale => stale_view(process),
    };
    let Some(view) = view else { return };
    let is_ordered = view.now() == view.time() || (view.now() > view.time() && consistency != Consistency::Stale);
    process.ensure(is_ordered, READ_TIME_IS_ORDERED, || {
        let [now, time] = [view.now(), view.time()].map(|time| time.as_millis());
        format!("has a {} view of the time {time} ms that was read at {now} ms", consistency.as_str())
    });
    let Ok(numbers) = view.query(journal::decode_numbers) else { return };
    let numbers = decoded(process, &call, numbers);
    let index = Some(view.applied().map_or(0, |applied| applied.index));
    lock(&process.shared.history).reads.push(Read { call: call.clone(), freshness, numbers: numbers.clone(), index });

    if !process.pause(HOLD_MS_MAX).await {
        return;
    }
    process.count("calls of Node::query");
    let Ok(later) = process.node.query(&view, journal::decode_numbers).await else { return };
    let later = decoded(process, &call, later);
    process.ensure(later == numbers, VIEW_IS_IMMUTABLE, || {
        format!("finds {} numbers in the view of {call}, which are not the {} that it had", later.len(), numbers.len())
    });
}

fn stale_view(process: &Process) -> Option<View> {
    match process.node.read(Consistency::Stale).now_or_never() {
        Some(Ok(view)) => return Some(view),
        Some(Err(_)) if process.node.health().ready.is_err() => {}
        Some(Err(error)) => process.report(STALE_READ_IS_LOCAL, &format!("is ready, but returns: {error}")),
        None => process.report(STALE_READ_IS_LOCAL, "does not return a stale view at once"),
    }
    None
}

async fn read_typed(process: &Process, consistency: Consistency, awaits_repair: bool) {
    let freshness = freshness(process, consistency);
    let (call, numbers) = match consistency {
        _ if awaits_repair => {
            let call = process.begin("calls of typed::Node::read_with_repair");
            (call, process.typed.read_with_repair(consistency, |state, _| journal::numbers(state)).await)
        }
        Consistency::Linearizable => {
            (process.begin("calls of typed::Node::read"), process.typed.read(journal::numbers).await)
        }
        Consistency::Stale => {
            (process.begin("calls of typed::Node::read_stale"), process.typed.read_stale(journal::numbers).await)
        }
    };
    if let Ok(numbers) = numbers {
        lock(&process.shared.history).reads.push(Read { call, freshness, numbers, index: None });
    }
}

async fn read_time_twice(process: &Process) {
    let term = process.node.cluster().term;
    let Some(first) = read_time(process).await else { return };
    let Some(second) = read_time(process).await else { return };
    process.ensure(second >= first || process.node.cluster().term != term, READ_TIME_IS_ORDERED, || {
        format!("reads at {} µs and then at {} µs, both in term {term}", first.as_micros(), second.as_micros())
    });
}

async fn read_time(process: &Process) -> Option<Duration> {
    let call = process.begin("calls of typed::Node::read_at");
    let (numbers, now) = process.typed.read_at(|state, now| (journal::numbers(state), now)).await.ok()?;
    lock(&process.shared.history).reads.push(Read { call, freshness: Freshness::Linearizable, numbers, index: None });
    Some(now)
}

async fn back_up(process: &Process, consistency: Consistency) {
    let call = process.begin("calls of Node::backup");
    let freshness = freshness(process, consistency);
    let Ok(mut parts) = process.node.backup(consistency).await else { return };
    let mut file = Vec::new();
    loop {
        match parts.next_bytes() {
            Ok(Some(bytes)) => file.extend(bytes),
            Ok(None) => break,
            // The simulator checks that a fault explains the failure of the store.
            Err(_) => return,
        }
        // The backup must stay consistent while the store changes.
        process.pause(PAUSE_MS_MAX).await;
    }
    let (index, numbers) = decoded(process, &call, unpack(&file));
    lock(&process.shared.history).reads.push(Read { call, freshness, numbers, index: Some(index) });
}

/// The index of the last entry in a backup, and its journal.
fn unpack(file: &[u8]) -> Result<(u64, Vec<u64>), String> {
    let mut state = BTreeMap::new();
    let mut verifier = BackupVerifier::default();
    let pushed = verifier.push_and_visit_pairs(file, |key, value| {
        state.insert(Bytes::copy_from_slice(key), value.clone());
    });
    pushed.and_then(|()| verifier.finish()).map_err(|error| error.to_string())?;
    let mut parts = PartReader::default();
    parts.push(file);
    let Ok(Some(Part::Manifest(manifest))) = parts.next_part() else { return Err("it has no manifest".to_owned()) };
    Ok((manifest.applied.map_or(0, |applied| applied.index), journal::decode_numbers(&state)?))
}

/// The other requests check that the state, views and backups survive it.
async fn defragment(process: &Process) {
    // Its pass then overlaps a rewrite.
    process.count("calls of Node::start_scrub");
    process.node.start_scrub();
    process.count("calls of Node::defragment");
    if let Err(error @ DefragmentError::NoSpace) = process.node.defragment().await {
        process.ensure(process.shared.plan.has_disk_faults(), DEFRAGMENTS, || format!("returns: {error}"));
    }
}

fn freshness(process: &Process, consistency: Consistency) -> Freshness {
    match consistency {
        Consistency::Linearizable => Freshness::Linearizable,
        Consistency::Stale => Freshness::Local(process.node.metrics().applied_index),
    }
}

/// Fails the run if the data that a call has returned is invalid.
fn decoded<T: Default>(process: &Process, call: &Call, result: Result<T, String>) -> T {
    result.unwrap_or_else(|why| {
        process.report(DATA_IS_INTACT, &format!("cannot decode the result of {call}: {why}"));
        T::default()
    })
}
