//! The values of the [knobs](quorate_core::tuning) in a run.
//!
//! A run has one value of each knob, so all replicas apply commands alike. Like faults, small thresholds mask each
//! other, so a seed changes only some of them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use quorate_core::tuning::KnobSpec;
use quorate_sim::SplitMix;
use quorate_sim::plan::{PlanError, RunPlan};

/// A seed draws one of these as the share of knobs that it changes. Some seeds run with the production values.
const CHANGED_PER_MILLE: [u32; 5] = [0, 100, 300, 500, 800];

/// The knobs of all production crates.
pub fn all() -> Vec<KnobSpec> {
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
    values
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
    plan.knobs.get(name).copied().unwrap_or_else(|| {
        let knob = all().into_iter().find(|knob| knob.name == name);
        knob.unwrap_or_else(|| panic!("there is no knob {name}")).default
    })
}

/// Checks the names of a plan's knobs. A value may be outside the drawn range, for experiments.
///
/// # Errors
/// The first unknown name.
pub fn check(plan: &RunPlan) -> Result<(), PlanError> {
    let knobs = all();
    match plan.knobs.keys().find(|name| !knobs.iter().any(|knob| knob.name == *name)) {
        None => Ok(()),
        Some(name) => Err(PlanError::Field {
            field: "knobs".to_owned(),
            what: format!("{name:?} is not known: `sim knobs` lists the names"),
        }),
    }
}
