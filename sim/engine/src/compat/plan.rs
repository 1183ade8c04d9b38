//! The released plan types, frozen, with conversions to the ones that can grow.
//!
//! The conversions back, `narrow`, drop the faults and settings that were added after the release. So a seed still
//! draws a valid [`Plan`], and what is derived from a [`Plan`] loses nothing. A file that uses them is rejected.

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::plan::{
    Clock, Core, DiskFault, FaultSpec, Maintenance, MemberFault, Mistake, NodeSetup, PlanError, RunPlan, TimedFault,
    Victim, Workload, is_false, is_none, is_zero,
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    pub seed: u64,
    pub nodes: u32,
    #[serde(default, skip_serializing_if = "is_none")]
    pub spares: u32,
    pub heal_ms: u64,
    #[serde(default, skip_serializing_if = "is_false")]
    pub canary: bool,
    #[serde(default)]
    pub setup: Setup,
    #[serde(default)]
    pub workload: Workload,
    #[serde(default)]
    pub faults: Vec<Fault>,
    #[serde(default, skip_serializing_if = "Core::is_empty")]
    pub core: Core,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    pub at_ms: u64,
    #[serde(default)]
    pub for_ms: u64,
    pub kind: FaultKind,
}

/// Defines `Setup` and its conversions from one list of fields.
macro_rules! setup {
    ($($(#[$serde:meta])* $field:ident: $type:ty,)*) => {
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(deny_unknown_fields, default)]
        pub struct Setup {
            $($(#[$serde])* pub $field: $type,)*
        }

        impl From<Setup> for NodeSetup {
            fn from(old: Setup) -> Self {
                Self { $($field: old.$field,)* ..Self::default() }
            }
        }

        impl Setup {
            fn narrow(new: NodeSetup) -> Self {
                Self { $($field: new.$field,)* }
            }
        }
    };
}

setup! {
    snapshot_every_entries: u64,
    keep_entries: u64,
    segment_kib: u64,
    #[serde(skip_serializing_if = "is_zero")] log_kib_max: u64,
    cache_bytes: usize,
    store_cache_bytes: usize,
    latency_us: u64,
    heartbeat_ms: u64,
    sync_us_max: u64,
    us_per_kib: u64,
    disks_kib_per_s: Vec<u64>,
    sync_stall_per_mille: u32,
    short_reads_per_mille: u32,
    clocks: Vec<Clock>,
    #[serde(skip_serializing_if = "Vec::is_empty")] copy_on_write: Vec<u32>,
    #[serde(skip_serializing_if = "Vec::is_empty")] reserves_nothing: Vec<u32>,
    #[serde(skip_serializing_if = "Vec::is_empty")] dead_addresses: Vec<u32>,
    #[serde(skip_serializing_if = "is_false")] upgrades: bool,
    #[serde(skip_serializing_if = "is_false")] others_join: bool,
    memory: bool,
    repairs: bool,
    #[serde(skip_serializing_if = "is_false")] loses_leader: bool,
    #[serde(skip_serializing_if = "is_zero")] waits_for_ms: u64,
}

/// Defines `FaultKind` and its conversions from one list of variants.
macro_rules! fault_kind {
    ($($variant:ident $(($($value:ident: $type:ty),*))?,)*) => {
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum FaultKind {
            $($variant $(($($type),*))?,)*
        }

        impl From<FaultKind> for FaultSpec {
            fn from(old: FaultKind) -> Self {
                match old {
                    $(FaultKind::$variant $(($($value),*))? => Self::$variant $(($($value),*))?,)*
                }
            }
        }

        impl FaultKind {
            fn narrow(new: FaultSpec) -> Option<Self> {
                match new {
                    $(FaultSpec::$variant $(($($value),*))? => Some(Self::$variant $(($($value),*))?),)*
                    #[allow(unreachable_patterns, reason = "for faults that are added later")]
                    _ => None,
                }
            }
        }
    };
}

fault_kind! {
    Partition(nodes: Vec<u32>),
    IsolateLeader,
    OneWay(from: u32, to: u32),
    LeaderHalfDeaf(mute: bool),
    Link(a: u32, b: u32),
    Stall(a: u32, b: u32),
    Clog(node: u32),
    Latency(ms: u64),
    SlowLink(node: u32, kib_per_s: u64),
    Reset(a: u32, b: u32),
    HalfOpen(a: u32, b: u32),
    ConnectHang(a: u32, b: u32),
    LateBytes(from: u32, to: u32),
    SlowLookUps(ms: u64),
    FailingLookUps,
    Kill(victim: Victim),
    PowerLoss(victim: Victim),
    PowerLossMajority(nodes: Vec<u32>),
    PowerLossAll,
    KillAll,
    Pause(victim: Victim),
    DiskStall(victim: Victim),
    SlowCommand,
    ClockStep(victim: Victim, ms: u64),
    ClockDrift(victim: Victim, ppm: i64),
    Disk(fault: DiskFault),
    Member(fault: MemberFault),
    Mistake(mistake: Mistake),
    OtherFuture(number: u64),
}

impl From<Fault> for TimedFault {
    fn from(Fault { at_ms, for_ms, kind }: Fault) -> Self {
        Self::new(at_ms, for_ms, kind.into())
    }
}

impl From<&Plan> for RunPlan {
    fn from(old: &Plan) -> Self {
        let Plan { seed, nodes, spares, heal_ms, canary, setup, workload, faults, core } = old.clone();
        let setup = setup.into();
        let faults = faults.into_iter().map(TimedFault::from).collect();
        Self { spares, canary, setup, workload, faults, core, ..Self::new(seed, nodes, heal_ms) }
    }
}

/// Defines methods that call those of the same name on the converted value.
macro_rules! forward {
    ($($method:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        pub fn $method(&self $(, $argument: $type)*) -> $result {
            self.widen().$method($($argument),*)
        }
    )*};
}

impl Plan {
    forward! {
        check() -> Result<(), PlanError>;
        maintenance() -> Option<Maintenance>;
        machines() -> u32;
        has_clocks() -> bool;
        size() -> String;
        slowest_disk_ms() -> u64;
        slowest_link_ms() -> u64;
        quiet_ms() -> u64;
        to_text() -> String;
        to_text_under(comment: &str) -> String;
        save(file: &Path, comment: &str) -> Result<(), PlanError>;
    }

    pub fn draw(seed: u64) -> Self {
        Self::narrow(&RunPlan::draw(seed))
    }

    pub fn parse(text: &str) -> Result<Self, PlanError> {
        Self::exactly(&RunPlan::parse(text)?)
    }

    pub fn load(target: &str) -> Result<Self, PlanError> {
        match target.parse() {
            Ok(seed) => Ok(Self::draw(seed)),
            Err(_) => Self::exactly(&RunPlan::load(target)?),
        }
    }

    fn widen(&self) -> RunPlan {
        self.into()
    }

    pub(super) fn narrow(new: &RunPlan) -> Self {
        let RunPlan { seed, nodes, spares, heal_ms, canary, setup, workload, faults, core, .. } = new.clone();
        let fault =
            |TimedFault { at_ms, for_ms, kind, .. }| Some(Fault { at_ms, for_ms, kind: FaultKind::narrow(kind)? });
        let setup = Setup::narrow(setup);
        let faults = faults.into_iter().filter_map(fault).collect();
        Self { seed, nodes, spares, heal_ms, canary, setup, workload, faults, core }
    }

    fn exactly(new: &RunPlan) -> Result<Self, PlanError> {
        Some(Self::narrow(new)).filter(|old| old.widen() == *new).ok_or_else(|| PlanError::Field {
            field: "plan".to_owned(),
            what: "has faults or settings that the deprecated Plan cannot hold: use RunPlan".to_owned(),
        })
    }
}

impl FaultKind {
    forward! {
        class() -> &'static str;
        victims() -> Vec<Victim>;
        nodes() -> Vec<u32>;
    }

    fn widen(&self) -> FaultSpec {
        self.clone().into()
    }
}

impl Default for Setup {
    fn default() -> Self {
        Self::narrow(NodeSetup::default())
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.widen().fmt(f)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.widen().fmt(f)
    }
}
