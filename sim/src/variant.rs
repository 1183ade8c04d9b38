//! The server settings of a run. A plan has them after the workload's name: `api: "etcd version=4 small-steps"`.

use std::fmt;

use quorate::{Node, Work};
use quorate_kv::UNIFIED;
use quorate_server::Budgets;
use quorate_sim::SplitMix;
use quorate_sim::plan::RunPlan;
use quorate_sim::platform::SimPlatform;

/// How many of 1000 runs start at the oldest machine version that supports their workload.
const OLDEST_PER_MILLE: u32 = 350;
/// How many of 1000 other runs with upgrades start one or two versions before the newest.
const UPGRADED_PER_MILLE: u32 = 700;

/// Server settings. The default is the workload's oldest machine version, with the production budgets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServerVariant {
    /// The initial machine version, if it is later than the oldest.
    version: Option<u32>,
    /// Whether about half of the nodes read only a few rows per step.
    has_small_steps: bool,
}

impl ServerVariant {
    pub(crate) fn draw(plan: &RunPlan) -> Self {
        let mut rng = SplitMix::labelled(plan.seed, "machine version");
        let is_oldest = rng.chance(OLDEST_PER_MILLE);
        let is_upgraded = plan.setup.upgrades && rng.chance(UPGRADED_PER_MILLE);
        let behind = if is_upgraded { 1 + u32::from(rng.chance(500)) } else { 0 };
        Self { version: (!is_oldest).then_some(UNIFIED - behind), has_small_steps: true }
    }

    /// `None` if the plan has an unknown word.
    pub(crate) fn of(plan: &RunPlan) -> Option<Self> {
        plan.workload.api.split(' ').skip(1).try_fold(Self::default(), |variant, word| match word {
            "small-steps" => Some(Self { has_small_steps: true, ..variant }),
            _ => Some(Self { version: Some(word.strip_prefix("version=")?.parse().ok()?), ..variant }),
        })
    }

    pub(crate) fn first_version(self, oldest: u32) -> u32 {
        self.version.unwrap_or(oldest).max(oldest)
    }

    /// A small step has 1 to 4 rows and 64 to 4,096 bytes. It is derived from the node's id, so it consumes none of the
    /// run's random numbers.
    pub(crate) fn budgets(self, node: &Node<SimPlatform>) -> Budgets {
        let (mut budgets, mut rng) = (Budgets::default(), SplitMix::new(node.node_id().0));
        if self.has_small_steps && rng.chance(500) {
            budgets.step = Work { rows: rng.between(1, 4), bytes: 64 << rng.below(7) };
        }
        budgets
    }
}

/// The words that follow the workload's name.
impl fmt::Display for ServerVariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(version) = self.version {
            write!(f, " version={version}")?;
        }
        f.write_str(if self.has_small_steps { " small-steps" } else { "" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_start_at_every_version_and_plans_record_it() {
        let mut versions = Vec::new();
        for mut plan in (0..100).map(RunPlan::draw) {
            let variant = ServerVariant::draw(&plan);
            plan.workload.api = format!("etcd{variant}");
            assert_eq!(ServerVariant::of(&plan), Some(variant));
            versions.push(variant.first_version(1));
        }
        assert!(
            [1, UNIFIED - 2, UNIFIED - 1, UNIFIED].iter().all(|version| versions.contains(version)),
            "{versions:?}"
        );
    }
}
