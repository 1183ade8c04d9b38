//! The features that the clients of a run use (swarm testing).
//!
//! Features mask each other: compactions end watches, and a full store rejects puts. So each seed leaves out about
//! half of them (Groce et al., "Swarm Testing", 2012). A plan lists its features after the name of a preset:
//! `api: "mixed grpc watches users version=3"`.

use std::collections::BTreeSet;
use std::fmt;

use clap::ValueEnum;
use model::call::Protocol;
use quorate_sim::SplitMix;
use quorate_sim::plan::RunPlan;

use crate::applications::Activities;

/// The machine versions of the earlier releases, and that of the last one.
const RELEASED_VERSIONS: [u32; 2] = [0, 3];
const LAST_RELEASED_VERSION: u32 = 8;
/// How many of 1000 plans with upgrades, which are half of all, start on an earlier release.
const RELEASED_PER_MILLE: u32 = 400;
/// How many of 1000 other plans with upgrades start on the last release.
const LAST_RELEASED_PER_MILLE: u32 = 300;
/// How many of 1000 plans keep only features that need no history. Independent draws would hardly ever give one.
const NO_HISTORY_PER_MILLE: u32 = 60;
/// The same for plans with a short log. Only plain writes have enough bytes to fill it.
const SHORT_LOG_NO_HISTORY_PER_MILLE: u32 = 400;

/// A part of the server that clients use. Plain reads and writes of keys are in every run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(super) enum Feature {
    Rest,
    Grpc,
    Gateway,
    Transactions,
    /// Reads of old revisions, compaction and retention.
    History,
    Watches,
    Leases,
    Locks,
    Elections,
    Idempotency,
    Users,
    /// The quota, and the limits of a transaction.
    Quota,
    Members,
    Backups,
    /// Alarms, status, health, hashes, diagnostics and defragmentation.
    Maintenance,
    /// Requests that the server must reject.
    Invalid,
    /// Each node has options other than the defaults.
    #[value(alias = "small-steps")]
    Options,
    /// Hundreds of keys against small budgets, with the work of every step metered.
    Bulk,
    /// Requests at the thresholds of the run and the limits of the APIs, and reused names.
    Boundaries,
    /// Continuous backup to a bucket with faults, and restores from it after the run.
    Archive,
}

impl Feature {
    fn per_mille(self) -> u32 {
        match self {
            Self::Rest | Self::Grpc => 650,
            Self::Gateway | Self::Quota | Self::Members | Self::Backups | Self::Maintenance | Self::Invalid => 250,
            Self::Locks | Self::Elections | Self::Idempotency | Self::Users => 350,
            Self::Transactions | Self::History | Self::Watches | Self::Leases | Self::Options => 500,
            Self::Bulk => 50,
            Self::Boundaries => 400,
            Self::Archive => 250,
        }
    }
}

/// The features and the first machine version of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Features {
    enabled: BTreeSet<Feature>,
    /// `None` for the newest.
    pub(super) first_version: Option<u32>,
    /// What the program of the run does, if it has one.
    pub(super) activities: Activities,
}

impl Features {
    /// The features of a run with a program, whose clients only probe.
    pub(super) fn of_program(activities: Activities) -> Self {
        Self { activities, ..Self::default() }
    }

    /// Draws the first version only.
    pub(super) fn of_version(plan: &RunPlan) -> Self {
        let mut rng = SplitMix::labelled(plan.seed, "machine version");
        let is_released = plan.setup.upgrades && rng.chance(RELEASED_PER_MILLE);
        let first_version = if is_released {
            Some(RELEASED_VERSIONS[rng.below(2) as usize])
        } else {
            (plan.setup.upgrades && rng.chance(LAST_RELEASED_PER_MILLE)).then_some(LAST_RELEASED_VERSION)
        };
        Self { first_version, ..Self::default() }
    }

    pub(super) fn draw(plan: &RunPlan) -> Self {
        let mut rng = SplitMix::labelled(plan.seed, "features");
        // Clients do not see the archive, so it has a random stream of its own.
        let of_clients = Feature::value_variants().iter().copied().filter(|feature| *feature != Feature::Archive);
        let enabled = of_clients.filter(|feature| rng.chance(feature.per_mille()));
        let mut features = Self { enabled: enabled.collect(), ..Self::of_version(plan) };
        if floods_with_commits(plan) {
            // Other features would replace too many of the writes with reads and rejections.
            let protocol = if features.has_etcd() { Feature::Grpc } else { Feature::Rest };
            return Self { enabled: BTreeSet::from([protocol]), ..Self::default() };
        }
        if rng.chance(if plan.setup.log_kib_max > 0 { SHORT_LOG_NO_HISTORY_PER_MILLE } else { NO_HISTORY_PER_MILLE }) {
            use Feature::*;
            features.enabled.retain(|feature| [Backups, Idempotency, Invalid, Options, Boundaries].contains(feature));
            features.enabled.insert(Rest);
        } else if !features.has(Feature::Rest) && !features.has_etcd() {
            features.enabled.insert(Feature::Grpc);
        }
        if SplitMix::labelled(plan.seed, "archive").chance(Feature::Archive.per_mille()) {
            features.enabled.insert(Feature::Archive);
        }
        features
    }

    /// Adds the `words` of a plan to the features of its preset.
    ///
    /// # Errors
    /// The first unknown word.
    pub(super) fn parse<'a>(preset: &[Feature], words: impl Iterator<Item = &'a str>) -> Result<Self, &'a str> {
        let mut features = Self { enabled: preset.iter().copied().collect(), ..Self::default() };
        for word in words {
            match word.strip_prefix("version=") {
                Some(version) => features.first_version = Some(version.parse().map_err(|_| word)?),
                None => _ = features.enabled.insert(Feature::from_str(word, false).map_err(|_| word)?),
            }
        }
        Ok(features)
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.enabled.contains(&feature)
    }

    pub(super) fn remove(&mut self, feature: Feature) {
        self.enabled.remove(&feature);
    }

    /// Whether clients use etcd's API, by either protocol.
    pub(super) fn has_etcd(&self) -> bool {
        self.has(Feature::Grpc) || self.has(Feature::Gateway)
    }

    /// Draws one of the enabled protocols; REST if there is none.
    pub(super) fn protocol(&self, rng: &mut SplitMix) -> Protocol {
        let all =
            [(Feature::Rest, Protocol::Rest), (Feature::Grpc, Protocol::Grpc), (Feature::Gateway, Protocol::Gateway)];
        let enabled: Vec<_> = all.into_iter().filter(|(feature, _)| self.has(*feature)).collect();
        enabled.get(rng.below(enabled.len() as u64) as usize).map_or(Protocol::Rest, |(_, protocol)| *protocol)
    }
}

/// The words that follow the name of the preset.
impl fmt::Display for Features {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.enabled.iter().try_for_each(|feature| write!(f, " {}", name_of(feature)))?;
        write!(f, "{}", self.activities)?;
        self.first_version.map_or(Ok(()), |version| write!(f, " version={version}"))
    }
}

/// Whether a few clients send long bursts without waiting for responses, to fill the queue of commits.
fn floods_with_commits(plan: &RunPlan) -> bool {
    plan.workload.crash_per_mille == 1_000 && plan.workload.burst_ops > 500
}

/// The name on the command line and in plans.
pub(super) fn name_of(value: &impl ValueEnum) -> String {
    value.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
}
