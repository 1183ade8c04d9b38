//! The client workloads (`--api`). Each is a separate [`Subject`](quorate_sim::subject::Subject), and a plan names the
//! one that it uses.

use quorate_sim::plan::{PlanError, RunPlan};
use quorate_sim::run::Stats;

use crate::variant::ServerVariant;
use crate::{auth, cost, etcd, kv, retries, services};

/// A client workload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Api {
    /// Quorate's REST API.
    #[default]
    Rest,
    /// etcd's KV, watch and lease services.
    Etcd,
    /// etcd's other services: locks, elections, members, alarms and hashes.
    Services,
    /// The REST API, with writes that are retried under an `Idempotency-Key`.
    Retries,
    /// Both APIs, with authentication and changing permissions.
    Rights,
    /// etcd's API, with large requests, small budgets, and work that takes time.
    Cost,
}

impl Api {
    /// All workloads.
    pub const ALL: [Self; 6] = [Self::Rest, Self::Etcd, Self::Services, Self::Retries, Self::Rights, Self::Cost];

    /// The name in plans.
    fn name(self) -> &'static str {
        match self {
            Self::Rest => "",
            Self::Etcd => "etcd",
            Self::Services => "services",
            Self::Retries => "retries",
            Self::Rights => "rights",
            Self::Cost => "cost",
        }
    }

    /// The arguments that follow a seed on the command line.
    pub fn flag(self) -> String {
        if self == Self::Rest { String::new() } else { format!(" --api {}", self.name()) }
    }

    /// The workload that a plan names.
    ///
    /// # Errors
    /// The name is unknown.
    pub fn of(plan: &RunPlan) -> Result<Self, PlanError> {
        let name = plan.workload.api.split(' ').next().filter(|_| ServerVariant::of(plan).is_some());
        let named = Self::ALL.into_iter().find(|api| Some(api.name()) == name);
        let unknown = || PlanError::Field {
            field: "workload.api".to_owned(),
            what: format!(
                "{:?} is not a known workload: write \"etcd\", \"services\", \"retries\", \"rights\" or \
                 \"cost\", or leave it out; `version=N` and `small-steps` may follow the name",
                plan.workload.api
            ),
        };
        named.ok_or_else(unknown)
    }

    /// The plan of a seed. Only the clients and the server settings differ between workloads, except that some plans of
    /// `cost` have their faults removed.
    pub fn draw(self, seed: u64) -> RunPlan {
        let mut plan = RunPlan::draw(seed);
        self.name().clone_into(&mut plan.workload.api);
        if self == Self::Cost {
            cost::adapt(&mut plan);
        } else if self != Self::Rest {
            let variant = ServerVariant::draw(&plan);
            plan.workload.api += &variant.to_string();
        }
        if self == Self::Rights {
            auth::limit(&mut plan.workload);
        }
        plan
    }

    /// The plan of a seed, or of a file, which names its own workload.
    ///
    /// # Errors
    /// The plan cannot be loaded.
    pub fn load(self, target: &str) -> Result<RunPlan, PlanError> {
        match target.parse() {
            Ok(seed) => Ok(self.draw(seed)),
            Err(_) => RunPlan::load(target).and_then(|plan| Self::of(&plan).map(|_| plan)),
        }
    }

    /// The workload that produced these statistics. Every run reports all coverage counters of its clients, even at 0.
    pub(crate) fn from_stats(stats: &Stats) -> Self {
        let ran = |api: &Self| api.coverage_min().iter().any(|(what, _)| stats.reached.contains_key(what));
        [Self::Etcd, Self::Services, Self::Retries, Self::Rights, Self::Cost].into_iter().find(ran).unwrap_or_default()
    }

    /// The minimum of each client coverage counter per thousand seeds.
    pub fn coverage_min(self) -> &'static [(&'static str, u64)] {
        match self {
            Self::Rest => &kv::COVERAGE_MIN,
            Self::Etcd => &etcd::COVERAGE_MIN,
            Self::Services => &services::COVERAGE_MIN,
            Self::Retries => &retries::COVERAGE_MIN,
            Self::Rights => &auth::COVERAGE_MIN,
            Self::Cost => &cost::COVERAGE_MIN,
        }
    }

    /// Lower minimums than the general ones, which are for REST clients: about half of what a thousand seeds reach.
    pub(crate) fn coverage_overrides(self) -> &'static [(&'static str, u64)] {
        const SLOW_FOLLOWERS: &str = "nodes that knew of a follower that could not keep up";
        match self {
            Self::Rest => &[],
            // These clients write fewer bytes, and those of `Rights` do not report why a write was rejected.
            Self::Etcd | Self::Retries => &[(SLOW_FOLLOWERS, 50)],
            Self::Services => &[(SLOW_FOLLOWERS, 0), ("torn tails at boot", 10), ("torn tails cut", 5)],
            Self::Rights => &[
                (SLOW_FOLLOWERS, 0),
                ("torn tails at boot", 10),
                ("torn tails cut", 3),
                ("writes refused for a full disk", 0),
            ],
            // These runs have few operations, and many have no fault.
            Self::Cost => &[
                (SLOW_FOLLOWERS, 0),
                ("cores that served alone", 100),
                ("outsiders deaf", 25),
                ("disks that were full for a while", 25),
                ("stores rebuilt", 28),
                ("operations of clients that crashed", 160),
                ("slow commands among many writers", 3),
                ("connections stranded", 350),
            ],
        }
    }
}
