//! The values of the knobs of `quorate_core::tuning` in a run.
//!
//! A run has one value of each knob, so all replicas apply commands alike. Like faults, small thresholds mask each
//! other, so a seed changes only some of them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use quorate_core::tuning::{KnobSpec, SNAPSHOT};
use quorate_sim::SplitMix;
use quorate_sim::plan::{PlanError, RunPlan};

/// A seed draws one of these as the share of knobs that it changes. Some seeds run with the production values.
const CHANGED_PER_MILLE: [u32; 5] = [0, 100, 300, 500, 800];

/// The starts of the names of the knobs that make a node reject a valid request without a fault.
const REJECTING: [&str; 3] = ["rejection.", "apply.idempotency_records_max", "apply.idempotency_bytes_max"];

/// The same for the knobs that slow down the removal of rows. A physical compaction and a defragmentation wait for it.
const SLOWING: [&str; 2] = ["apply.sweep_keys_max", "apply.compaction_tick_"];

/// The links of a single region.
const REGION_LATENCY_US_MAX: u64 = 5_000;

const QUEUE_FRAMES: &str = "config.queue_frames_max";
/// More than the largest windows, and than all forwarded writes. Only a situation sets a shorter queue.
const QUEUE_FRAMES_MIN: u64 = 72;

const HEAVY_TIMEOUT: &str = "rejection.heavy_timeout";
/// The heavy writes that may queue at a node after the faults: two clients each acquire and release two locks.
const FINAL_HEAVY_WRITES: u64 = 8;
/// The longest stalls of the two syncs of a commit.
const STALLS_MS: u64 = 400;

const WRITES_IN_FLIGHT: &str = "config.writes_in_flight_max";

const CHUNK_BYTES: &str = "snapshot.chunk_bytes";
/// The start of its drawn range.
const CHUNK_BYTES_MIN: u64 = 16;
/// The bytes of a write in the state, besides its padding.
const ROW_BYTES: u64 = 100;
/// The limits on the chunks of a snapshot, and on their latencies together.
const CHUNKS_MAX: u64 = 1_000;
const TRANSFER_US_MAX: u64 = 1_000_000;

/// The knobs of the production crates, and the settings of a node that a plan sets in the same way.
pub fn all() -> Vec<KnobSpec> {
    [of_production(), quorate_sim::knobs()].concat()
}

/// The knobs of the production crates.
pub fn of_production() -> Vec<KnobSpec> {
    let crates = [
        quorate_core::tuning::knobs(),
        quorate_kv::tuning::knobs(),
        quorate::inside::knobs(),
        quorate_store::inside::knobs(),
    ];
    crates.concat()
}

/// The knobs that a seed changes. Each has its own random stream, so a new knob changes no other.
pub fn draw(seed: u64) -> BTreeMap<String, u64> {
    let choice = SplitMix::labelled(seed, "knobs").below(CHANGED_PER_MILLE.len() as u64);
    let mut values = BTreeMap::new();
    for knob in all() {
        let mut rng = SplitMix::labelled(seed, knob.name);
        if rng.chance(CHANGED_PER_MILLE[choice as usize]) {
            values.insert(knob.name.to_owned(), draw_value(&knob.drawn, &mut rng));
        }
    }
    if let Some(frames) = values.get_mut(QUEUE_FRAMES) {
        *frames = QUEUE_FRAMES_MIN.max(*frames);
    }
    values
}

/// A drawn value for every knob whose name starts with `prefix`.
pub fn all_drawn(seed: u64, prefix: &str) -> BTreeMap<String, u64> {
    let draw =
        |knob: KnobSpec| (knob.name.to_owned(), draw_value(&knob.drawn, &mut SplitMix::labelled(seed, knob.name)));
    all().into_iter().filter(|knob| knob.name.starts_with(prefix)).map(draw).collect()
}

/// Fits the knobs to the faults and the workload of a plan, which must be final. `program_bytes` is what its program
/// adds to the state.
pub fn adapt(plan: &mut RunPlan, program_bytes: u64) {
    if plan.maintenance().is_some() {
        // Such a run requires that every request succeeds before its client gives up.
        plan.knobs.retain(|name, _| !REJECTING.iter().chain(&SLOWING).any(|start| name.starts_with(start)));
    }
    if plan.setup.latency_us > REGION_LATENCY_US_MAX {
        // Each write would wait for the previous one to arrive, which multiplies the round trips.
        plan.knobs.remove("config.socket_bytes");
    }
    if let Some(drawn) = plan.knobs.get(HEAVY_TIMEOUT).copied() {
        plan.knobs.insert(HEAVY_TIMEOUT.to_owned(), heavy_timeout_ms_min(plan).max(drawn));
    }
    // Only on a slow link does a transfer take long enough to be interrupted within a value.
    let has_slow_link = plan.slowest_link_ms() > 0 && !plan.knobs.is_empty();
    if let Some(drawn) = plan.knobs.get(CHUNK_BYTES).copied().or(has_slow_link.then_some(0)) {
        plan.knobs.insert(CHUNK_BYTES.to_owned(), chunk_bytes_min(plan, program_bytes).max(drawn));
    }
}

/// Whether a node admits only one write at a time.
pub fn has_serial_writes(plan: &RunPlan) -> bool {
    value(plan, WRITES_IN_FLIGHT) == 1
}

/// Whether the cluster commits so few writes per second that even the clients after the faults can overload it.
pub fn is_easily_overloaded(plan: &RunPlan) -> bool {
    has_serial_writes(plan) && plan.setup.latency_us > REGION_LATENCY_US_MAX
}

/// The shortest wait for other heavy writes that rejects no request after the faults. With a small work budget, even
/// the write of a lock is heavy.
fn heavy_timeout_ms_min(plan: &RunPlan) -> u64 {
    let setup = &plan.setup;
    // A follower's write takes two round trips, and may arrive during another sync.
    let commit_us = 4 * setup.latency_us + 2 * setup.sync_us_max;
    let stalls_ms = if setup.sync_stall_per_mille > 0 { STALLS_MS } else { 0 };
    let timeout_ms = FINAL_HEAVY_WRITES * commit_us / 1_000 + stalls_ms + plan.slowest_disk_ms();
    timeout_ms.min(default_value(HEAVY_TIMEOUT))
}

/// The smallest chunks with which a snapshot of the plan's state takes neither much CPU time nor many round trips.
fn chunk_bytes_min(plan: &RunPlan, program_bytes: u64) -> u64 {
    let workload = &plan.workload;
    // With a history, the state retains every write.
    let state_bytes = workload.operations() * (workload.padding_bytes as u64 + ROW_BYTES) + program_bytes;
    let chunks_max = (TRANSFER_US_MAX / plan.setup.latency_us.max(1)).clamp(1, CHUNKS_MAX);
    let default = SNAPSHOT.chunk_bytes.default as u64;
    state_bytes.div_ceil(chunks_max).clamp(CHUNK_BYTES_MIN, default)
}

/// Each power of two above the start of the range is equally likely, so the value is often the smallest.
fn draw_value(range: &RangeInclusive<u64>, rng: &mut SplitMix) -> u64 {
    let width = range.end() - range.start();
    let bits = rng.between(0, (u64::BITS - width.leading_zeros()).into());
    if bits == 0 {
        return *range.start();
    }
    let low = 1 << (bits - 1);
    let high = width.min(low + (low - 1));
    range.start() + rng.between(low, high)
}

/// The value of a knob in a plan.
///
/// # Panics
/// If there is no such knob.
pub fn value(plan: &RunPlan, name: &str) -> u64 {
    plan.knobs.get(name).copied().unwrap_or_else(|| default_value(name))
}

fn default_value(name: &str) -> u64 {
    let knob = all().into_iter().find(|knob| knob.name == name);
    knob.unwrap_or_else(|| panic!("there is no knob {name}")).default
}

/// Checks the knobs of a plan. A value may be anywhere between the drawn range and the default.
///
/// # Errors
/// The first unknown name, or value with which the production code need not work.
pub fn check(plan: &RunPlan) -> Result<(), PlanError> {
    let knobs = all();
    let invalid = |what| Err(PlanError::Field { field: "knobs".to_owned(), what });
    for (name, value) in &plan.knobs {
        let Some(knob) = knobs.iter().find(|knob| knob.name == name) else {
            return invalid(format!("{name:?} is not known: `sim knobs` lists the names"));
        };
        let min = knob.default.min(*knob.drawn.start());
        let max = knob.default.max(*knob.drawn.end());
        if !(min..=max).contains(value) {
            return invalid(format!("{name:?} is {value}: write a value from {min} to {max}"));
        }
    }
    Ok(())
}

/// The knobs as a table.
pub fn table() -> String {
    let knobs = all();
    let width = knobs.iter().map(|knob| knob.name.len()).max().unwrap_or(0);
    let mut text = format!("{:<width$}  {:>12}  drawn (durations in milliseconds)\n", "knob", "default");
    for KnobSpec { name, default, drawn, .. } in knobs {
        text += &format!("{name:<width$}  {default:>12}  {} to {}\n", drawn.start(), drawn.end());
    }
    text
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_knob_is_drawn_within_its_range() {
        let seeds: Vec<_> = (0..200).map(draw).collect();
        for knob in all() {
            let values: Vec<_> = seeds.iter().filter_map(|values| values.get(knob.name)).collect();
            assert!(values.iter().any(|value| **value != knob.default), "{} keeps its default", knob.name);
            assert!(values.iter().all(|value| knob.drawn.contains(value)), "{}: {values:?}", knob.name);
        }
        assert!(seeds.iter().any(BTreeMap::is_empty), "some seeds run with the production values");
    }

    #[test]
    fn every_value_of_a_range_can_be_drawn() {
        let mut rng = SplitMix::new(0);
        let values: BTreeSet<_> = (0..1_000).map(|_| draw_value(&(3..=12), &mut rng)).collect();
        assert_eq!(values, (3..=12).collect());
    }

    #[test]
    fn heavy_writes_wait_for_several_commits_but_no_longer_than_in_production() {
        for (sync_us_max, drawn_ms, adapted_ms) in [(2_000, 500, 500), (50_000, 20, 803), (10_000_000, 20, 60_000)] {
            let mut plan = RunPlan::new(0, 3, 1_000);
            plan.setup.sync_us_max = sync_us_max;
            plan.knobs.insert(HEAVY_TIMEOUT.to_owned(), drawn_ms);
            adapt(&mut plan, 0);
            assert_eq!(value(&plan, HEAVY_TIMEOUT), adapted_ms);
        }
    }

    #[test]
    fn unknown_knob_or_impossible_value_is_rejected_by_name() {
        let mut plan = RunPlan::new(0, 3, 1_000);
        plan.knobs.insert(CHUNK_BYTES.to_owned(), CHUNK_BYTES_MIN - 1);
        assert!(check(&plan).is_err_and(|error| error.to_string().contains("write a value from 16 to 262144")));
        plan.knobs.insert(CHUNK_BYTES.to_owned(), CHUNK_BYTES_MIN);
        assert!(check(&plan).is_ok());
        plan.knobs.insert("no.such_knob".to_owned(), 1);
        assert!(check(&plan).is_err_and(|error| error.to_string().contains("\"no.such_knob\" is not known")));
    }
}
