//! What a plan says about its migration. It lists the variants among its features: `api: "migration rollback grpc"`.

use std::collections::BTreeSet;

use clap::ValueEnum;
use quorate_sim::plan::RunPlan;

/// A deviation from the plain migration from etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Variant {
    /// Every member has a backup, instead of etcd's files.
    Backup,
    /// One member had another backup at first, and was given the right one after the bootstrap had failed.
    OtherBackup,
    /// The operator has migrated once before, and has gone back to etcd before the first write.
    Rollback,
    /// Before that rollback, the operator has forced a new cluster on one member.
    Forced,
    /// One member of etcd had diverged at first, and was repaired after the migration had stopped.
    Diverged,
    /// etcd has a lease with a key.
    EtcdLease,
    /// No client writes.
    ReadOnly,
}

/// The variants of a run. Every subset is valid, so shrinking can remove any of them.
#[derive(Clone, Debug)]
pub(crate) struct MigrationSpec {
    pub(super) seed: u64,
    pub(super) members: u32,
    variants: BTreeSet<Variant>,
}

impl MigrationSpec {
    pub(crate) fn of(plan: &RunPlan) -> Self {
        let mut variants: BTreeSet<_> = plan.workload.api.split_whitespace().filter_map(Variant::named).collect();
        let is_backup = variants.contains(&Variant::Backup);
        let has_rollback = variants.contains(&Variant::Rollback);
        variants.retain(|variant| match variant {
            Variant::Backup => true,
            Variant::OtherBackup => is_backup && plan.nodes > 1,
            Variant::Forced => !is_backup && has_rollback,
            Variant::Diverged => !is_backup && plan.nodes > 1,
            Variant::Rollback | Variant::EtcdLease | Variant::ReadOnly => !is_backup,
        });
        Self { seed: plan.seed, members: plan.nodes, variants }
    }

    pub(crate) fn has(&self, variant: Variant) -> bool {
        self.variants.contains(&variant)
    }
}

impl Variant {
    /// The variant that a word of a plan names.
    pub(crate) fn named(word: &str) -> Option<Self> {
        Self::from_str(word, false).ok()
    }
}
