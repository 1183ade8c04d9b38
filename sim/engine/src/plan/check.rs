//! Plan validation: a plan file may have been edited, so every field is checked before the run.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::RangeInclusive;

use super::{Clock, DiskFault, FaultSpec, Mistake, NodeSetup, PlanError, RunPlan, TimedFault, Workload};
use crate::platform::{DRIFT_PPM_MAX, OperationKind};

/// A run with more operations would take too long.
const OPERATIONS_MAX: u64 = 20_000;

fn field_error(field: &str, what: impl Display) -> PlanError {
    PlanError::Field { field: field.to_owned(), what: what.to_string() }
}

fn within(field: &str, value: impl Into<u64>, range: RangeInclusive<u64>) -> Result<(), PlanError> {
    let value = value.into();
    if range.contains(&value) {
        return Ok(());
    }
    Err(field_error(field, format_args!("{value} is not in {} to {}", range.start(), range.end())))
}

fn drift(field: &str, ppm: i64) -> Result<(), PlanError> {
    if (-DRIFT_PPM_MAX..=DRIFT_PPM_MAX).contains(&ppm) {
        return Ok(());
    }
    Err(field_error(field, format_args!("{ppm} is not in -{DRIFT_PPM_MAX} to {DRIFT_PPM_MAX}")))
}

impl RunPlan {
    /// Checks that the plan can be run: the nodes that it names exist, and they can pass the liveness checks.
    ///
    /// # Errors
    /// The first invalid field, and the reason.
    pub fn check(&self) -> Result<(), PlanError> {
        within("nodes", self.nodes, 1..=9)?;
        within("spares", self.spares, 0..=4)?;
        within("heal_ms", self.heal_ms, 1..=3_600_000)?;
        for (number, clock) in self.remote_clients.iter().enumerate() {
            clock.check(&format!("remote_clients[{number}]"))?;
        }
        self.setup.check(self.nodes)?;
        self.workload.check()?;
        self.core.check(self.nodes).map_err(|what| field_error("core", what))?;
        self.degradation.check(self.nodes).map_err(|what| field_error("degradation", what))?;
        if !self.degradation.is_empty() && self.setup.memory {
            return Err(field_error("degradation", "an in-memory cluster has no disks, and no leader to restart"));
        }
        let mut last_ms = 0;
        for (number, fault) in self.faults.iter().enumerate() {
            let field = format!("faults[{number}]");
            fault.check(&field, self)?;
            if fault.at_ms < last_ms {
                return Err(field_error(&field, "begins before the fault that is listed before it"));
            }
            last_ms = fault.at_ms;
        }
        Ok(())
    }
}

impl NodeSetup {
    /// Within these limits, fault-free nodes serve in time.
    fn check(&self, nodes: u32) -> Result<(), PlanError> {
        within("setup.snapshot_every_entries", self.snapshot_every_entries, 1..=1_000_000)?;
        within("setup.keep_entries", self.keep_entries, 0..=1_000_000)?;
        if self.log_kib_max > 0 {
            // The log must hold several commands of the maximum size.
            within("setup.log_kib_max", self.log_kib_max, 256..=1 << 20)?;
        }
        if self.dirty_kib_max > 0 {
            within("setup.dirty_kib_max", self.dirty_kib_max, 16..=1 << 20)?;
        }
        // A segment must fit into the 1 MiB that a node reserves for a full disk.
        within("setup.segment_kib", self.segment_kib, 32..=512)?;
        within("setup.cache_bytes", self.cache_bytes as u64, 0..=1 << 30)?;
        within("setup.store_cache_bytes", self.store_cache_bytes as u64, 0..=1 << 30)?;
        within("setup.heartbeat_ms", self.heartbeat_ms, 40..=300)?;
        // The rules for faults assume this. A `degradation` can have longer round trips.
        within("setup.latency_us", self.latency_us, 0..=1_000 * self.heartbeat_ms)?;
        within("setup.sync_us_max", self.sync_us_max, 0..=50_000)?;
        within("setup.us_per_kib", self.us_per_kib, 0..=300)?;
        within("setup.sync_stall_per_mille", self.sync_stall_per_mille, 0..=30)?;
        within("setup.short_reads_per_mille", self.short_reads_per_mille, 0..=300)?;
        within("setup.waits_for_ms", self.waits_for_ms, 0..=60_000)?;
        if self.disks_kib_per_s.len() > nodes as usize {
            let what = format_args!("{} disks for {nodes} nodes", self.disks_kib_per_s.len());
            return Err(field_error("setup.disks_kib_per_s", what));
        }
        for (number, rate) in self.disks_kib_per_s.iter().enumerate().filter(|(_, rate)| **rate > 0) {
            within(&format!("setup.disks_kib_per_s[{number}]"), *rate, 10..=10_000_000)?;
        }
        if self.leader_priorities.len() > nodes as usize {
            let what = format_args!("{} priorities for {nodes} nodes", self.leader_priorities.len());
            return Err(field_error("setup.leader_priorities", what));
        }
        if self.clocks.len() > nodes as usize {
            return Err(field_error("setup.clocks", format_args!("{} clocks for {nodes} nodes", self.clocks.len())));
        }
        for (number, clock) in self.clocks.iter().enumerate() {
            clock.check(&format!("setup.clocks[{number}]"))?;
        }
        let lists = [
            ("copy_on_write", &self.copy_on_write),
            ("reserves_nothing", &self.reserves_nothing),
            ("dead_addresses", &self.dead_addresses),
        ];
        for (field, listed) in lists {
            for (number, node) in listed.iter().enumerate() {
                within(&format!("setup.{field}[{number}]"), *node, 1..=nodes.into())?;
            }
        }
        Ok(())
    }
}

impl Clock {
    fn check(&self, field: &str) -> Result<(), PlanError> {
        within(&format!("{field}.offset_ms"), self.offset_ms, 0..=1_000_000_000)?;
        drift(&format!("{field}.drift_ppm"), self.drift_ppm)
    }
}

impl Workload {
    fn check(&self) -> Result<(), PlanError> {
        within("workload.clients", self.clients, 1..=100)?;
        within("workload.keys", self.keys, 1..=1_000)?;
        within("workload.burst_ops", self.burst_ops, 0..=OPERATIONS_MAX)?;
        let operations = self.operations();
        if operations > OPERATIONS_MAX {
            let what = format_args!(
                "clients, bursts and burst_ops make {operations} operations, at most {OPERATIONS_MAX} are allowed"
            );
            return Err(field_error("workload", what));
        }
        for (number, at_ms) in self.bursts_ms.iter().enumerate() {
            within(&format!("workload.bursts_ms[{number}]"), *at_ms, 0..=3_600_000)?;
        }
        within("workload.pause_ms_max", self.pause_ms_max, 0..=60_000)?;
        within("workload.read_per_mille", self.read_per_mille, 0..=1_000)?;
        within("workload.stale_per_mille", self.stale_per_mille, 0..=1_000)?;
        within("workload.delete_per_mille", self.delete_per_mille, 0..=1_000)?;
        within("workload.crash_per_mille", self.crash_per_mille, 0..=1_000)?;
        within("workload.retry_per_mille", self.retry_per_mille, 0..=1_000)?;
        within("workload.conditional_per_mille", self.conditional_per_mille, 0..=1_000)?;
        within("workload.revalidate_per_mille", self.revalidate_per_mille, 0..=1_000)?;
        within("workload.page_items", self.page_items, 0..=1_000)?;
        within("workload.backup_per_mille", self.backup_per_mille, 0..=1_000)?;
        within("workload.history_s", self.history_s, 0..=3_600)?;
        // A command is limited to 64 KiB.
        within("workload.padding_bytes", self.padding_bytes as u64, 0..=60_000)
    }
}

impl TimedFault {
    fn check(&self, field: &str, plan: &RunPlan) -> Result<(), PlanError> {
        within(&format!("{field}.at_ms"), self.at_ms, 0..=plan.heal_ms)?;
        within(&format!("{field}.for_ms (the fault must end by heal_ms)"), self.for_ms, 0..=plan.heal_ms - self.at_ms)?;
        let field = &format!("{field}.kind");
        let named = self.kind.nodes();
        for node in &named {
            if !(1..=plan.machines()).contains(node) {
                let what = format_args!("there is no node {node}, nodes are 1 to {} ({})", plan.machines(), self.kind);
                return Err(field_error(field, what));
            }
        }
        if named.iter().collect::<BTreeSet<_>>().len() < named.len() {
            return Err(field_error(field, format_args!("names a node twice ({})", self.kind)));
        }
        match &self.kind {
            kind if plan.setup.memory && kind.needs_disk() => {
                Err(field_error(field, format_args!("an in-memory cluster has no disks ({})", self.kind)))
            }
            FaultSpec::Mistake(mistake) if plan.setup.memory && mistake.needs_disks() => {
                Err(field_error(field, format_args!("an in-memory cluster has no disks ({})", self.kind)))
            }
            FaultSpec::Mistake(Mistake::Clone { .. }) if self.at_ms > 0 => Err(field_error(
                field,
                format_args!("an uninitialized node can only be cloned with at_ms: 0 ({})", self.kind),
            )),
            FaultSpec::Mistake(Mistake::Staging { machines, .. }) => {
                within(&format!("{field}.machines"), *machines, 1..=3)
            }
            FaultSpec::Latency(ms) => within(field, *ms, 0..=10_000),
            FaultSpec::SlowLookUps(ms) => within(field, *ms, 0..=60_000),
            // On a slower link a command of 64 KiB would time out the connection.
            FaultSpec::SlowLink(_, kib) => within(field, *kib, 80..=1 << 20),
            FaultSpec::ClockStep(_, ms) => within(field, *ms, 0..=10_000_000),
            FaultSpec::ClockDrift(_, ppm) => drift(field, *ppm),
            FaultSpec::Disk(fault) => fault.check(field),
            FaultSpec::RemoteClient(client, _) => within(field, *client, 1..=plan.remote_clients.len() as u64),
            FaultSpec::OtherFuture(number) => within(field, *number, 0..=1_000),
            _ => Ok(()),
        }
    }
}

impl DiskFault {
    fn check(&self, field: &str) -> Result<(), PlanError> {
        let part = |name: &str| format!("{field}.{name}");
        match self {
            Self::Fail { act, nth, linger_ms, .. } => {
                if !matches!(act, OperationKind::Write | OperationKind::Sync) {
                    return Err(field_error(&part("act"), format_args!("{act:?} cannot fail: use Write or Sync")));
                }
                within(&part("nth"), *nth, 1..=1_000_000)?;
                within(&part("linger_ms"), *linger_ms, 0..=10_000)
            }
            Self::Full { room_kib, .. } => within(&part("room_kib"), *room_kib, 0..=1 << 20),
            Self::Slow { factor, .. } => within(&part("factor"), *factor, 1..=1_000),
            Self::SlowSyncs { ms, .. } => within(&part("ms"), *ms, 0..=10_000),
            Self::Rot { .. } | Self::Wipe { .. } => Ok(()),
            Self::LoseWrite { nth, .. } | Self::CrashPoint { nth, .. } => within(&part("nth"), *nth, 1..=1_000_000),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Place, Rot, Victim};
    use crate::platform::{CRASH_POINTS, FileClass};

    type PlanEdit = fn(&mut RunPlan);

    fn plain() -> RunPlan {
        let drawn = RunPlan::draw(1);
        let setup = NodeSetup { memory: false, ..drawn.setup.clone() };
        RunPlan { nodes: 3, faults: vec![], heal_ms: 9_000, setup, ..drawn }
    }

    #[test]
    fn every_drawn_plan_can_be_run() {
        for plan in (0..1_000).map(RunPlan::draw) {
            plan.check().expect("drawn plans are valid");
        }
        plain().check().expect("the plain plan is valid");
    }

    #[test]
    fn error_names_the_invalid_field() {
        let faulty: [(&str, PlanEdit); 22] = [
            ("nodes", |plan| plan.nodes = 0),
            ("nodes", |plan| plan.nodes = u32::MAX),
            ("spares", |plan| plan.spares = 5),
            ("heal_ms", |plan| plan.heal_ms = 0),
            ("heal_ms", |plan| plan.heal_ms = u64::MAX),
            ("setup.heartbeat_ms", |plan| plan.setup.heartbeat_ms = 0),
            ("setup.segment_kib", |plan| plan.setup.segment_kib = 1 << 54),
            ("setup.snapshot_every_entries", |plan| plan.setup.snapshot_every_entries = 0),
            ("setup.sync_us_max", |plan| plan.setup.sync_us_max = u64::MAX),
            ("setup.disks_kib_per_s", |plan| plan.setup.disks_kib_per_s = vec![0; 4]),
            ("setup.disks_kib_per_s[1]", |plan| plan.setup.disks_kib_per_s = vec![0, 1]),
            ("setup.log_kib_max", |plan| plan.setup.log_kib_max = 1),
            ("workload.clients", |plan| plan.workload.clients = 0),
            ("workload.keys", |plan| plan.workload.keys = 0),
            ("workload.bursts_ms[1]", |plan| plan.workload.bursts_ms = vec![1, u64::MAX]),
            ("workload", |plan| plan.workload.bursts_ms = vec![1; 30_000]),
            ("workload.burst_ops", |plan| plan.workload.burst_ops = u32::MAX),
            ("workload.read_per_mille", |plan| plan.workload.read_per_mille = 1_001),
            ("setup.clocks", |plan| plan.setup.clocks = vec![Clock::default(); 4]),
            ("setup.clocks[0].drift_ppm", |plan| plan.setup.clocks = vec![Clock { offset_ms: 0, drift_ppm: i64::MIN }]),
            ("workload.retry_per_mille", |plan| plan.workload.retry_per_mille = u32::MAX),
            ("workload.padding_bytes", |plan| plan.workload.padding_bytes = 1 << 40),
        ];
        for (field, edit) in faulty {
            let mut plan = plain();
            edit(&mut plan);
            let error = plan.check().expect_err(field).to_string();
            assert!(error.starts_with(&format!("{field}: ")), "{field}: {error}");
        }
    }

    #[test]
    fn error_names_the_invalid_fault() {
        let point = &CRASH_POINTS[0];
        let victim = Victim::Node(4);
        let disk = FaultSpec::Disk;
        for (kind, expected) in [
            (FaultSpec::Partition(vec![1, 9]), "no node 9"),
            (FaultSpec::Partition(vec![2, 2]), "twice"),
            (FaultSpec::OneWay(0, 1), "no node 0"),
            (FaultSpec::Stall(2, 2), "twice"),
            (FaultSpec::Kill(victim), "no node 4"),
            (FaultSpec::PowerLossMajority(vec![1, 2, 3, 4]), "no node 4"),
            (FaultSpec::Latency(u64::MAX), "not in"),
            (FaultSpec::SlowLookUps(u64::MAX), "not in"),
            (FaultSpec::LateBytes(1, 1), "twice"),
            (FaultSpec::Clog(4), "no node 4"),
            (FaultSpec::SlowLink(4, 100), "no node 4"),
            (FaultSpec::SlowLink(1, 0), "not in"),
            (FaultSpec::ClockStep(Victim::Leader, u64::MAX), "not in"),
            (FaultSpec::ClockDrift(Victim::Node(1), -DRIFT_PPM_MAX - 1), "not in"),
            (disk(DiskFault::Wipe { victim }), "no node 4"),
            (disk(DiskFault::CrashPoint { victim, point, nth: 1, power: false }), "no node 4"),
            (disk(DiskFault::CrashPoint { victim: Victim::Leader, point, nth: 0, power: false }), "kind.nth"),
            (disk(DiskFault::Slow { victim: Victim::Leader, factor: 0 }), "kind.factor"),
            (disk(DiskFault::SlowSyncs { victim: Victim::Leader, class: FileClass::Segment, ms: u64::MAX }), "kind.ms"),
            (disk(DiskFault::Full { victim: Victim::Leader, room_kib: u64::MAX, restart: true }), "kind.room_kib"),
            (
                disk(DiskFault::Rot { victim, place: Place::Log, rot: Rot::Bit, pick: u64::MAX, power: true }),
                "no node 4",
            ),
        ] {
            let plan = RunPlan { faults: vec![TimedFault { at_ms: 1, for_ms: 1, kind }], ..plain() };
            let error = plan.check().expect_err(expected).to_string();
            assert!(error.starts_with("faults[0].kind") && error.contains(expected), "{expected}: {error}");
        }
        let mut plan = RunPlan {
            faults: vec![TimedFault { at_ms: 1, for_ms: 1, kind: disk(DiskFault::Wipe { victim: Victim::Leader }) }],
            ..plain()
        };
        plan.setup.memory = true;
        let error = plan.check().expect_err("there is no disk").to_string();
        assert!(error.starts_with("faults[0].kind") && error.contains("no disks"), "{error}");
        for (at_ms, for_ms, expected) in
            [(9_001, 0, "at_ms"), (u64::MAX, 0, "at_ms"), (9_000, 1, "for_ms"), (1, u64::MAX, "for_ms")]
        {
            let plan = RunPlan { faults: vec![TimedFault { at_ms, for_ms, kind: FaultSpec::KillAll }], ..plain() };
            let error = plan.check().expect_err(expected).to_string();
            assert!(error.starts_with(&format!("faults[0].{expected}")), "{expected}: {error}");
        }
    }
}
