//! Disk faults and crash points. Drawn from their own stream, with their own weights.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::choice::{in_a_burst, weighted};
use super::{FaultSpec, TimedFault, Victim};
use crate::SplitMix;
use crate::platform::{CRASH_POINTS, CrashPoint, FileClass, OperationKind};

/// A disk fault, or a crash at a named point of the disk's I/O.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum DiskFault {
    /// The n-th next write or sync fails, and the node must stop. It restarts when the fault ends.
    Fail {
        /// The node.
        victim: Victim,
        /// [`OperationKind::Write`] or [`OperationKind::Sync`].
        act: OperationKind,
        /// The file class; `None` for any.
        #[serde(default)]
        class: Option<FileClass>,
        /// Which operation fails, from 1.
        nth: u32,
        /// How long the host process keeps running after the node has stopped, in milliseconds.
        linger_ms: u64,
        /// Whether the power fails, too. If not, the next process sees the page cache.
        power: bool,
    },
    /// The disk's free space is limited until the fault ends.
    Full {
        /// The node.
        victim: Victim,
        /// The free space, in KiB.
        room_kib: u64,
        /// Whether the process is killed and restarted during the fault.
        restart: bool,
    },
    /// Every operation is slower until the fault ends.
    Slow {
        /// The node.
        victim: Victim,
        /// The slowdown factor.
        factor: u64,
    },
    /// Every sync of one file class takes longer until the fault ends, as if those files were on a slow device or a
    /// slow part of one.
    SlowSyncs {
        /// The node.
        victim: Victim,
        /// The file class.
        class: FileClass,
        /// The added latency, in milliseconds.
        ms: u64,
    },
    /// Durable data is corrupted.
    Rot {
        /// The node.
        victim: Victim,
        /// Which data is corrupted.
        place: Place,
        /// The kind of corruption.
        rot: Rot,
        /// Selects one of the possible regions, and an offset in it.
        pick: u64,
        /// For corruption while the node is down: whether it goes down by a power loss rather than a kill.
        power: bool,
    },
    /// The n-th next sync of a store loses a block.
    LoseWrite {
        /// The node.
        victim: Victim,
        /// Whether the write is misdirected to another offset instead.
        elsewhere: bool,
        /// Which sync, from 1.
        nth: u32,
    },
    /// The node loses its disk, and restarts with an empty one.
    Wipe {
        /// The node.
        victim: Victim,
    },
    /// The process is killed or the power fails when the disk reaches a named point for the n-th time.
    CrashPoint {
        /// The node.
        victim: Victim,
        /// The point; a plan file has its name.
        #[serde(with = "by_name")]
        point: &'static CrashPoint,
        /// Which occurrence, from 1.
        nth: u32,
        /// Whether the crash is a power loss rather than a kill.
        power: bool,
    },
}

/// Which data is corrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Place {
    /// The sealed part of the log, while the node is down.
    Log,
    /// The sealed part of the log, while the node runs.
    RunningLog,
    /// The identity or the bootstrap record, while the node is down.
    Identity,
    /// The current store file or the file that names it, while the node is down.
    Store,
    /// The same files, while the node runs.
    RunningStore,
}

/// The kind of corruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rot {
    /// One bit flips.
    Bit,
    /// Three bits flip.
    Bits,
    /// A sector is zeroed.
    ZeroSector,
    /// A sector has arbitrary content.
    NoiseSector,
    /// A whole write is lost: the old content is still there.
    LostWrite,
    /// A block overwrote another block of the same file, and is missing at its own offset.
    Misdirected,
}

/// The disk fault classes and their maximum weights in a run, in the order of `draw_kind`. A weight of 0 disables a
/// class; no other place does.
pub(super) const CLASSES: [(&str, u64); 13] = [
    ("failed sync", 10),
    ("failed write", 6),
    ("full disk", 4),
    ("slow disk", 5),
    ("corruption in a log", 3),
    ("corruption in a running log", 3),
    ("corruption in identity or bootstrap record", 1),
    ("corruption in a store", 4),
    ("corruption in a running store", 4),
    ("lost write", 4),
    ("misdirected write", 4),
    ("crash point", 30),
    ("wipe", 4),
];

/// A class that only incidents have.
pub(super) const SLOW_SYNCS: &str = "slow syncs";

/// The share of runs whose only disk faults are crashes at random times.
const NONE_PER_MILLE: u32 = 250;

/// The share of crash points that are armed at time 0, since only a new node passes some of them.
const AT_START_PER_MILLE: u32 = 250;

pub(super) fn draw(rng: &mut SplitMix, nodes: u32, heal_ms: u64, bursts_ms: &[u64]) -> Vec<TimedFault> {
    if rng.chance(NONE_PER_MILLE) {
        return Vec::new();
    }
    let weights: Vec<u64> =
        CLASSES.iter().map(|(_, most)| if rng.chance(500) { rng.below(most + 1) } else { 0 }).collect();
    if weights.iter().all(|weight| *weight == 0) {
        return Vec::new();
    }
    let every_ms = rng.skewed(300, 5_000);
    let for_ms_max = rng.skewed(100, 4_000);
    let mut at_ms = rng.between(0, 2_500);
    let mut faults = Vec::new();
    while at_ms < heal_ms {
        let mut kind = draw_kind(rng, &weights, nodes);
        let away = force_snapshot(rng, &mut kind, nodes, heal_ms, bursts_ms);
        let at_start = matches!(kind, DiskFault::CrashPoint { .. } | DiskFault::Fail { .. });
        let begins = match &away {
            _ if at_start && rng.chance(AT_START_PER_MILLE) => 0,
            // Not earlier, so that a new node's first store does not trigger it.
            Some(away) => away.at_ms,
            None if rng.chance(500) => in_a_burst(rng, bursts_ms),
            None => at_ms,
        };
        let for_ms = match kind {
            // The node needs some writes to detect a full disk, and a second to recover.
            DiskFault::Full { .. } => rng.between(500, 5_000),
            _ => rng.skewed(5, for_ms_max),
        };
        let for_ms = for_ms.min(heal_ms - begins);
        faults.extend(away);
        faults.push(TimedFault { at_ms: begins, for_ms, kind: FaultSpec::Disk(kind) });
        at_ms += rng.between(1, 2 * every_ms);
    }
    faults
}

/// The share of short reads: 0 in half of the runs, and usually low, so that corrupt data is not always read twice.
pub(super) fn draw_short_reads(rng: &mut SplitMix) -> u32 {
    if rng.chance(500) { rng.skewed(1, 300) as u32 } else { 0 }
}

fn is_install_crash(kind: &DiskFault) -> bool {
    matches!(kind, DiskFault::CrashPoint { point, .. } if point.is_of_an_install())
}

/// Keeps a node offline until the others have purged the entries that it lacks, so that it must install a snapshot.
/// Otherwise few nodes would reach a crash point of the installation.
fn force_snapshot(
    rng: &mut SplitMix,
    kind: &mut DiskFault,
    nodes: u32,
    heal_ms: u64,
    bursts_ms: &[u64],
) -> Option<TimedFault> {
    if !is_install_crash(kind) {
        return None;
    }
    let victim = Victim::Node(1 + rng.below(u64::from(nodes)) as u32);
    if let DiskFault::CrashPoint { victim: whose, nth, point, .. } = kind {
        // The node's restart reaches the point first.
        *whose = victim;
        *nth = if point.is_of_every_start() { 2 } else { 1 };
    }
    let begins = bursts_ms[rng.below(bursts_ms.len() as u64) as usize].saturating_sub(rng.below(200));
    let for_ms = rng.between(1_500, 6_000).min((heal_ms - begins).saturating_sub(500));
    Some(TimedFault { at_ms: begins, for_ms, kind: FaultSpec::Kill(victim) })
}

fn draw_kind(rng: &mut SplitMix, weights: &[u64], nodes: u32) -> DiskFault {
    let class = weighted(rng, weights);
    let node = Victim::Node(1 + rng.below(u64::from(nodes)) as u32);
    let victim = if rng.chance(300) { Victim::Leader } else { node };
    match class {
        0 | 1 => DiskFault::Fail {
            victim,
            act: if class == 0 { OperationKind::Sync } else { OperationKind::Write },
            class: [None, Some(FileClass::Segment), Some(FileClass::Segment), Some(FileClass::Store)]
                [rng.below(4) as usize],
            nth: rng.skewed(1, 30) as u32,
            linger_ms: if rng.chance(700) { 0 } else { rng.below(500) },
            power: rng.chance(400),
        },
        2 => DiskFault::Full { victim, room_kib: rng.skewed(0, 500), restart: rng.chance(400) },
        3 => DiskFault::Slow { victim, factor: rng.between(3, 40) },
        4 => draw_corruption(rng, victim, Place::Log),
        5 => draw_corruption(rng, victim, Place::RunningLog),
        6 => draw_corruption(rng, victim, Place::Identity),
        7 => draw_corruption(rng, victim, Place::Store),
        8 => draw_corruption(rng, victim, Place::RunningStore),
        9 | 10 => DiskFault::LoseWrite { victim, elsewhere: class == 10, nth: rng.skewed(1, 8) as u32 },
        12 => DiskFault::Wipe { victim },
        _ => DiskFault::CrashPoint {
            victim,
            point: &CRASH_POINTS[rng.below(CRASH_POINTS.len() as u64) as usize],
            nth: rng.skewed(1, 6) as u32,
            power: rng.chance(600),
        },
    }
}

fn draw_corruption(rng: &mut SplitMix, victim: Victim, place: Place) -> DiskFault {
    let rot = [Rot::Bit, Rot::Bits, Rot::ZeroSector, Rot::NoiseSector, Rot::LostWrite, Rot::Misdirected]
        [rng.below(6) as usize];
    DiskFault::Rot { victim, place, rot, pick: rng.next(), power: rng.chance(500) }
}

/// Serializes a crash point by its name.
mod by_name {
    use serde::{Deserialize, Deserializer, Serializer};

    use crate::platform::{CRASH_POINTS, CrashPoint};

    pub(super) fn serialize<S: Serializer>(point: &&'static CrashPoint, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(point.name)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<&'static CrashPoint, D::Error> {
        let name = String::deserialize(deserializer)?;
        CRASH_POINTS.iter().find(|point| point.name == name).ok_or_else(|| {
            let names = CRASH_POINTS.iter().map(|point| format!("{:?}", point.name)).collect::<Vec<_>>().join(", ");
            serde::de::Error::custom(format!("there is no crash point {name:?}; there are {names}"))
        })
    }
}

impl DiskFault {
    /// The affected node.
    pub fn victim(&self) -> Victim {
        match self {
            Self::Fail { victim, .. }
            | Self::Full { victim, .. }
            | Self::Slow { victim, .. }
            | Self::SlowSyncs { victim, .. }
            | Self::Rot { victim, .. }
            | Self::LoseWrite { victim, .. }
            | Self::Wipe { victim }
            | Self::CrashPoint { victim, .. } => *victim,
        }
    }

    pub(super) fn class(&self) -> &'static str {
        let at = match self {
            Self::Fail { act: OperationKind::Sync, .. } => 0,
            Self::Fail { .. } => 1,
            Self::Full { .. } => 2,
            Self::Slow { .. } => 3,
            Self::Rot { place: Place::Log, .. } => 4,
            Self::Rot { place: Place::RunningLog, .. } => 5,
            Self::Rot { place: Place::Identity, .. } => 6,
            Self::Rot { place: Place::Store, .. } => 7,
            Self::Rot { place: Place::RunningStore, .. } => 8,
            Self::LoseWrite { elsewhere: false, .. } => 9,
            Self::LoseWrite { .. } => 10,
            Self::CrashPoint { .. } => 11,
            Self::Wipe { .. } => 12,
            Self::SlowSyncs { .. } => return SLOW_SYNCS,
        };
        CLASSES[at].0
    }
}

impl fmt::Display for DiskFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let crash = |power: &bool| if *power { "power loss" } else { "kill" };
        match self {
            Self::Fail { victim, act, class, nth, linger_ms, power } => {
                let what = class.map_or("anything".to_owned(), |class| format!("{class:?}"));
                let then = crash(power);
                write!(f, "fail {act:?} {nth} of {what} at {victim}, {linger_ms} ms later a {then}")
            }
            Self::Full { victim, room_kib, restart } => {
                write!(
                    f,
                    "disk of {victim} full except for {room_kib} KiB{}",
                    if *restart { ", restarted" } else { "" }
                )
            }
            Self::Slow { victim, factor } => write!(f, "disk of {victim} takes {factor} times as long"),
            Self::SlowSyncs { victim, class, ms } => write!(f, "syncs of {class:?} at {victim} take {ms} ms longer"),
            Self::Rot { victim, place, rot, pick, power } => {
                write!(f, "{rot:?} in {place:?} of {victim}, pick {pick:016x}")?;
                match place {
                    Place::RunningLog | Place::RunningStore => Ok(()),
                    _ => write!(f, ", with a {}", crash(power)),
                }
            }
            Self::LoseWrite { victim, elsewhere, nth } => {
                let what = if *elsewhere { "misdirect" } else { "lose" };
                write!(f, "{what} a block of sync {nth} of the store of {victim}")
            }
            Self::Wipe { victim } => write!(f, "wipe the disk of {victim}"),
            Self::CrashPoint { victim, point, nth, power } => {
                write!(f, "{} at {victim} {}, occurrence {nth}", crash(power), point.name)
            }
        }
    }
}
