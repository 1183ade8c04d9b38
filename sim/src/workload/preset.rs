//! Named sets of features (`--api`).

use clap::ValueEnum;
use quorate_sim::SplitMix;
use quorate_sim::plan::{PlanError, RunPlan};
use quorate_sim::run::Stats;

use super::features::{Feature, Features, name_of};
use super::migration::{self, Variant};
use super::{bursts, degradation, situations, tasks};
use crate::applications::{self, Activities, ProgramSpec};
use crate::knobs;

/// How many of 1000 seeds of the mixed workload are runs of another preset. A new row changes no earlier share.
const MIXED_SHARES: &[(Preset, u64)] = &[
    (Preset::Applications, 80),
    (Preset::Library, 40),
    (Preset::Migration, 30),
    (Preset::Situations, 100),
    (Preset::Degradation, 50),
    (Preset::Bursts, 30),
];
/// The length of a burst in a run with a program, which makes its own load.
const PROBES_PER_BURST_MAX: u32 = 4;

/// Which features the clients of a seed use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Preset {
    /// Each seed draws its features. Some seeds run one of the last six presets instead.
    #[default]
    Mixed,
    /// Documents and backups, through the REST API.
    Rest,
    /// etcd's KV, watch and lease services.
    Etcd,
    /// etcd's locks, elections, members, alarms and hashes, through the JSON gateway.
    Services,
    /// REST writes that are retried under an `Idempotency-Key`.
    Retries,
    /// Both APIs, with authentication and changing permissions.
    #[value(alias = "rights")]
    Permissions,
    /// etcd's API, with large requests, small budgets, and work that takes time.
    Cost,
    /// Both APIs, with continuous backup to a bucket that is slow, fails and loses responses.
    Archive,
    /// A program that embeds the store, and calls the methods of `Store` and of the types that it returns.
    Applications,
    /// A program that embeds the library, and calls the methods of `Node`.
    Library,
    /// Drawn features, in a cluster that starts on etcd's data directories or with a backup on every member.
    Migration,
    /// One of a few situations in which rare events coincide, each with its own features and faults.
    Situations,
    /// Slow or hung disks, distant nodes, broken links and starved processes that persist, with default settings.
    Degradation,
    /// Bursts of large requests over HTTP/1.1 and HTTP/2 against a small memory limit, beside slow and stalled clients.
    Bursts,
}

impl Preset {
    fn features(self) -> &'static [Feature] {
        use Feature::*;
        match self {
            Self::Mixed | Self::Applications | Self::Library | Self::Migration | Self::Situations => &[],
            Self::Degradation | Self::Bursts => &[Rest],
            Self::Rest => &[Rest, Backups],
            Self::Etcd => &[Grpc, Transactions, History, Watches, Leases],
            Self::Services => &[Gateway, History, Locks, Elections, Quota, Members, Maintenance],
            Self::Retries => &[Rest, Leases, Idempotency],
            Self::Permissions => &[Rest, Grpc, Transactions, History, Watches, Leases, Users],
            Self::Cost => &[Grpc, Bulk],
            Self::Archive => &[Rest, Grpc, Transactions, History, Leases, Idempotency, Archive],
        }
    }

    /// The program that runs in every process, if the preset has one.
    pub(super) fn program(self) -> Option<&'static ProgramSpec> {
        match self {
            Self::Applications => Some(&applications::handle::SPEC),
            Self::Library => Some(&applications::library::SPEC),
            _ => None,
        }
    }

    /// The statistic that counts the preset's runs.
    pub(super) fn counter(self) -> &'static str {
        match self {
            Self::Mixed => "runs of the mixed workload",
            Self::Rest => "runs of the preset rest",
            Self::Etcd => "runs of the preset etcd",
            Self::Services => "runs of the preset services",
            Self::Retries => "runs of the preset retries",
            Self::Permissions => "runs of the preset permissions",
            Self::Cost => "runs of the preset cost",
            Self::Archive => "runs of the preset archive",
            Self::Applications => "runs of the preset applications",
            Self::Library => "runs of the preset library",
            Self::Migration => "runs of the preset migration",
            Self::Bursts => "runs of the preset bursts",
            Self::Situations => "runs of the preset situations",
            Self::Degradation => "runs of the preset degradation",
        }
    }

    /// The preset of the sweep that has these statistics. `Mixed` is tried first, since it has runs of others.
    pub(crate) fn of_sweep(stats: &Stats) -> Self {
        Self::value_variants().iter().copied().find(|it| stats.reached.contains_key(it.counter())).unwrap_or_default()
    }

    /// The arguments that follow a seed on the command line.
    pub fn flag(self) -> String {
        if self == Self::Mixed { String::new() } else { format!(" --api {}", name_of(&self)) }
    }

    /// The plan of a seed.
    pub fn draw(self, seed: u64) -> RunPlan {
        if self == Self::Mixed
            && let Some(other) = share_of(seed)
        {
            return other.draw(seed);
        }
        let mut plan = match self {
            Self::Situations => self.draw_situation(seed),
            Self::Degradation => degradation::draw(seed),
            Self::Bursts => bursts::draw(seed),
            _ => self.draw_freely(seed),
        };
        let program_bytes =
            self.program().map_or(0, |program| (program.state_bytes)(&Activities::draw(program.activities, seed)));
        knobs::adapt(&mut plan, program_bytes);
        plan
    }

    fn draw_situation(self, seed: u64) -> RunPlan {
        let mut plan = situations::draw(seed);
        plan.workload.api = format!("{} {}", name_of(&self), plan.workload.api);
        plan
    }

    fn draw_freely(self, seed: u64) -> RunPlan {
        let mut plan = RunPlan::draw(seed);
        plan.knobs = knobs::draw(seed);
        if let Some(program) = self.program() {
            plan.workload.api = format!("{}{}", name_of(&self), Activities::draw(program.activities, seed));
            // `Store::update` relies on the documented lifetime of an idempotency record.
            plan.knobs.retain(|name, _| !name.starts_with("apply.idempotency_age_"));
            plan.workload.clients = 1;
            plan.workload.burst_ops = plan.workload.burst_ops.min(PROBES_PER_BURST_MAX);
            situations::add_slow_partition(&mut plan);
        } else {
            self.draw_features(&mut plan);
        }
        plan
    }

    fn draw_features(self, plan: &mut RunPlan) {
        let drawn = match self {
            Self::Mixed => Features::draw(plan).to_string(),
            Self::Migration => migration::draw(plan),
            _ => Features::of_version(plan).to_string(),
        };
        plan.workload.api = format!("{}{drawn}", name_of(&self));
        if let Ok(features) = features_of(plan) {
            tasks::adapt(plan, &features);
        }
    }

    /// The plan of a seed, or of a file, which names its own features.
    ///
    /// # Errors
    /// The plan cannot be loaded.
    pub fn load(self, target: &str) -> Result<RunPlan, PlanError> {
        match target.parse() {
            Ok(seed) => Ok(self.draw(seed)),
            Err(_) => {
                let plan = RunPlan::load(target)?;
                features_of(&plan)?;
                knobs::check(&plan)?;
                Ok(plan)
            }
        }
    }
}

/// The other preset that this seed of the mixed workload runs, if any.
fn share_of(seed: u64) -> Option<Preset> {
    let mut rest = SplitMix::labelled(seed, "preset").below(1_000);
    for (preset, per_mille) in MIXED_SHARES {
        if rest < *per_mille {
            return Some(*preset);
        }
        rest -= per_mille;
    }
    None
}

/// A plan that names no preset has `rest`. The error is the unknown name.
pub(super) fn of(plan: &RunPlan) -> Result<Preset, &str> {
    let name = plan.workload.api.split_whitespace().next().unwrap_or("rest");
    Preset::from_str(name, false).map_err(|_| name)
}

pub(super) fn features_of(plan: &RunPlan) -> Result<Features, PlanError> {
    let words = plan.workload.api.split_whitespace().skip(1);
    if let Some(program) = of(plan).ok().and_then(Preset::program) {
        return Activities::parse(program.activities, words).map(Features::of_program).map_err(|word| {
            let known: Vec<_> = program.activities.iter().map(|activity| activity.name).collect();
            let what = format!("{word:?} is not known: this preset has the activities {}", known.join(", "));
            PlanError::Field { field: "workload.api".to_owned(), what }
        });
    }
    let words = words.filter(|word| of(plan) != Ok(Preset::Migration) || Variant::named(word).is_none());
    of(plan).and_then(|preset| Features::parse(preset.features(), words)).map_err(|word| PlanError::Field {
        field: "workload.api".to_owned(),
        what: format!(
            "{word:?} is not known: write a preset ({}), then any features ({}) and version=N",
            names::<Preset>(),
            names::<Feature>()
        ),
    })
}

fn names<T: ValueEnum>() -> String {
    T::value_variants().iter().map(name_of).collect::<Vec<_>>().join(", ")
}
