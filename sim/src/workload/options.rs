//! The options of the nodes. They depend only on the seed and the node's id, so a restart keeps them.
//!
//! [`Feature::Options`] draws them so small that a short run reaches them. Every field is named here: a new option does
//! not compile until it is drawn.

use std::time::Duration;

use model::api::settings;
use model::environment::{Environment, NodeOptions};
use model::state::thresholds::Thresholds;
use quorate::Work;
use quorate_kv::{Limits, Retention};
use quorate_sim::SplitMix;
use quorate_sim::plan::{DiskFault, FaultSpec, PermanentFault, RunPlan, Workload};
use quorate_store::inside::{Budgets, InitialSettings, StoreOptions};

use super::features::Feature;
use super::{Setup, budgets};

/// The default size limit of a REST page in the simulator. A value has up to 30,000 bytes.
const PAGE_BYTES_MAX: usize = 50_000;
/// The default size limit of a request. A simulated node takes commands of 64 KiB, with their wrappers.
const REQUEST_BYTES_MAX: usize = 62 << 10;

/// The small limit for a value. Only values that are drawn to exceed it do.
pub(super) fn value_bytes_max(workload: &Workload) -> usize {
    workload.padding_bytes + 1_000
}

/// The small limit for a request, which a transaction with three long values exceeds.
pub(super) fn request_bytes_max(workload: &Workload) -> usize {
    (2 * workload.padding_bytes + 4_000).min(REQUEST_BYTES_MAX)
}

/// A quota that a few dozen values reach.
pub(super) fn draw_quota(workload: &Workload, rng: &mut SplitMix) -> u64 {
    rng.between(5, 60) * (workload.padding_bytes as u64 + 80)
}

pub(super) fn of_node(setup: &Setup, node: u64) -> (Limits, StoreOptions) {
    let mut limits = Limits { page_bytes_max: PAGE_BYTES_MAX, ..Limits::default() };
    let mut options = StoreOptions { request_bytes_max: REQUEST_BYTES_MAX, ..StoreOptions::default() };
    if setup.features.has(Feature::Options) {
        let rng = &mut SplitMix::labelled(setup.plan.seed ^ node, "node options");
        limits = draw_limits(&setup.plan.workload, limits, rng);
        options = draw_options(setup, rng);
    }
    if setup.features.has(Feature::Bulk) {
        options.budgets.memory_bytes = budgets::MEMORY_BYTES;
        options.budgets.step = budgets::STEP;
    }
    (limits, options)
}

/// The same options in the model's terms.
pub(super) fn environment(setup: &Setup, nodes: impl Iterator<Item = u64>) -> Environment {
    let StoreOptions { initial, revision_retention, .. } = of_node(setup, 0).1;
    let initial = initial.map(|InitialSettings { retention, quota_bytes, txn_ops_max }| {
        let limits = settings::Limits { quota_bytes, txn_ops_max: txn_ops_max.into(), ..Default::default() };
        (limits, settings::Retention { keep_seconds: retention.seconds, keep_bytes: retention.bytes })
    });
    let revision_retention = revision_retention.map(u64::cast_signed);
    let has_clock_steps = setup.plan.has_clock_steps();
    let mut environment = Environment { initial, revision_retention, has_clock_steps, ..Environment::default() };
    environment.starts_on_release = setup.features.first_version.is_some();
    environment.clock_step_gain_max = setup.plan.clock_step_gain_max();
    environment.thresholds = thresholds(&setup.plan);
    environment.evicts_failures = setup.plan.knobs.contains_key("login.throttle_entries_max");
    environment.evicts_tokens = setup.plan.knobs.contains_key("login.sessions_max");
    environment.repairs_slowly = setup.plan.knobs.contains_key("repair.patch_bytes_max");
    for node in nodes {
        environment.nodes.entry(node).or_insert_with(|| {
            let (limits, options) = of_node(setup, node);
            NodeOptions {
                request_bytes_max: options.request_bytes_max as u64,
                value_bytes_max: limits.value_bytes_max as u64,
                page_items_default: limits.page_items_default,
                page_bytes_max: limits.page_bytes_max,
                memory_bytes: options.budgets.memory_bytes,
                progress_interval: options.progress_interval,
                token_ttl: options.token_ttl,
                learners_max: options.learners_max,
                strict_reconfig: options.strict_reconfig,
            }
        });
    }
    environment
}

/// The knobs of the state machine in the model's terms.
fn thresholds(plan: &RunPlan) -> Thresholds {
    let value = |name| crate::knobs::value(plan, name);
    let is_changed = |name| plan.knobs.contains_key(name);
    let mut thresholds = Thresholds {
        txn_small_parts: value("apply.txn_small_parts") as usize,
        txn_read_bytes_max: value("apply.txn_read_bytes_max"),
        retention_marks: value("apply.retention_marks") as u32,
        compaction_kept_bytes: value("apply.compaction_kept_bytes"),
        expiry_due_max: value("apply.expiry_due_max") as usize,
        idempotency_lifetime: Duration::from_millis(value("apply.idempotency_age_max")),
        idempotency_response_bytes: value("apply.idempotency_response_bytes_max") as usize,
        ..Thresholds::default()
    };
    if is_changed("apply.usage_scan_rows") || is_changed("apply.usage_scan_bytes") {
        // A few keys can exceed a drawn limit.
        thresholds.counted_at_once_bytes = 0;
    }
    // A run cannot fill the idempotency records of production. Records that fill up keep less.
    if is_changed("apply.idempotency_records_max") || is_changed("apply.idempotency_bytes_max") {
        let age_min = Duration::from_millis(value("apply.idempotency_age_min"));
        thresholds.idempotency_lifetime = thresholds.idempotency_lifetime.min(age_min);
    }
    if is_changed("apply.idempotency_bytes_max") {
        thresholds.idempotency_response_bytes = value("apply.idempotency_short_response_bytes") as usize;
    }
    thresholds
}

fn draw_limits(workload: &Workload, default: Limits, rng: &mut SplitMix) -> Limits {
    Limits {
        value_bytes_max: either(default.value_bytes_max, rng, |_| value_bytes_max(workload)),
        page_items_default: either(default.page_items_default, rng, |rng| rng.between(1, 5) as usize),
        // Clients rely on this one: a transaction cannot continue a read in pages.
        page_items_max: default.page_items_max,
        page_bytes_max: either(default.page_bytes_max, rng, |rng| rng.skewed(1, 5_000) as usize),
    }
}

fn draw_options(setup: &Setup, rng: &mut SplitMix) -> StoreOptions {
    let default = StoreOptions::default();
    let workload = &setup.plan.workload;
    let millis = |rng: &mut SplitMix, min, max| Duration::from_millis(rng.skewed(min, max));
    // All nodes draw the same from this.
    let shared = &mut SplitMix::labelled(setup.plan.seed, "cluster options");
    // `Budgets` cannot be built by naming its fields.
    let mut budgets = Budgets::default();
    budgets.memory_bytes = either(budgets.memory_bytes, rng, |_| 64 << 20);
    budgets.step = either(budgets.step, rng, |rng| Work { rows: rng.between(1, 4), bytes: 64 << rng.below(7) });
    // These settings start the history, and would replace the work budget of bulk data.
    let has_initial = setup.features.has_etcd() && !setup.features.has(Feature::Bulk);
    StoreOptions {
        request_bytes_max: either(REQUEST_BYTES_MAX, rng, |_| request_bytes_max(workload)),
        progress_interval: millis(rng, 20, 400),
        learners_max: rng.below(4) as usize,
        strict_reconfig: rng.chance(500),
        revision_retention: either(None, shared, |rng| Some(rng.skewed(1, 40))),
        compaction_interval: millis(rng, 300, 3_000),
        token_ttl: either(default.token_ttl, rng, |rng| Duration::from_secs(rng.between(1, 3))),
        // The model knows only tokens that their use extends.
        use_extends_tokens: true,
        initial: either(None, shared, |rng| has_initial.then(|| draw_initial(setup, rng))),
        budgets,
    }
}

/// Only the clients of [`Feature::Quota`] free space.
fn draw_initial(setup: &Setup, rng: &mut SplitMix) -> InitialSettings {
    let workload = &setup.plan.workload;
    let frees_space = setup.features.has(Feature::Quota);
    let seconds = either(0, rng, |rng| rng.between(1, 5));
    InitialSettings {
        retention: Retention { seconds, bytes: either(0, rng, |rng| draw_quota(workload, rng)) },
        quota_bytes: either(0, rng, |rng| if frees_space { draw_quota(workload, rng) } else { 2 << 30 }),
        txn_ops_max: either(128, rng, |rng| rng.between(4, 8) as u32),
    }
}

/// The default for half of the draws.
fn either<T>(default: T, rng: &mut SplitMix, draw: impl FnOnce(&mut SplitMix) -> T) -> T {
    if rng.chance(500) { draw(rng) } else { default }
}

/// Whether a disk may be full at some time of a run.
pub(super) fn has_full_disks(plan: &RunPlan) -> bool {
    plan.faults.iter().any(|fault| matches!(fault.kind, FaultSpec::Disk(DiskFault::Full { .. })))
        || plan.core.outsiders.iter().any(|(_, fault)| *fault == PermanentFault::Full)
}
