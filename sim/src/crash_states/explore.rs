//! Runs recovery on the states that a power loss can leave at each point of a history.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate::inside::DynDisk;
use quorate_sim::SplitMix;
use quorate_sim::platform::SimRuntime;

use super::choices::{CrashChoices, Picks};
use super::disk::{PowerLossPoint, RecordingDisk};
use super::medium::CrashImage;
use super::model::DurabilityModel;
use super::node::{NodeStorage, RecoveredState, fresh_identity};
use super::script::{CrashHistory, record, write_more};
use super::{CrashEffort, PlantedBug};

/// The result of one history.
#[derive(Clone, Debug, Default)]
pub struct CrashReport {
    /// The name of the history.
    pub name: &'static str,
    /// The number of disk operations.
    pub operations: u64,
    /// The number of power loss points: one after every operation and every acknowledgement.
    pub points: u64,
    /// The number of points at which all legal states were tried. The others were sampled.
    pub exhaustive: u64,
    /// The largest number of combinations at one point.
    pub combinations_max: u64,
    /// The number of legal states that were built.
    pub states: u64,
    /// The number of distinct states. Each was recovered, written to, and restarted.
    pub recovered: u64,
    /// The number of distinct states after a power loss during one of those recoveries. Each was recovered too.
    pub second_level: u64,
    /// The first violation.
    pub violation: Option<String>,
}

impl fmt::Display for CrashReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, operations, points, exhaustive, combinations_max, states, recovered, second_level, .. } = self;
        let sampled = points - exhaustive;
        let verdict = self.violation.as_deref().unwrap_or("no violation");
        write!(
            f,
            "{name}: {operations} operations, {points} points ({sampled} sampled), at most {combinations_max} \
             combinations; {states} states, {recovered} distinct ones recovered, {second_level} during \
             recovery: {verdict}"
        )
    }
}

/// What recovery found in an image, or why it failed.
type RecoveryResult = Result<RecoveredState, String>;

struct Explorer {
    with_store: bool,
    effort: CrashEffort,
    rng: SplitMix,
    report: CrashReport,
    first: BTreeMap<u128, RecoveryResult>,
    second: BTreeMap<u128, RecoveryResult>,
    starts: u64,
}

pub(super) async fn explore(
    history: &'static CrashHistory,
    effort: CrashEffort,
    bug: Option<PlantedBug>,
) -> Result<CrashReport, String> {
    let recording = record(history, bug).await?;
    let mut explorer = Explorer {
        with_store: history.store,
        effort,
        rng: SplitMix::labelled(1, history.name),
        report: CrashReport { name: history.name, ..CrashReport::default() },
        first: BTreeMap::new(),
        second: BTreeMap::new(),
        starts: 1000,
    };
    explorer.report.operations = recording.operations;
    let mut model = DurabilityModel::new(history.store);
    let mut applied = 0;
    let mut checked = BTreeSet::new();
    for (number, point) in recording.points.iter().enumerate() {
        for mark in &recording.marks[applied..point.marks] {
            model.mark(mark);
        }
        if applied != point.marks {
            checked.clear();
            applied = point.marks;
        }
        if let Err(what) = explorer.point(point, &model, &mut checked).await {
            let after = recording.points[..=number].iter().rev().take(12).rev();
            let after: Vec<String> = after.map(|point| format!("    {}", point.what)).collect();
            explorer.report.violation =
                Some(format!("power lost at point {number}, after\n{}\n  {what}", after.join("\n")));
            break;
        }
    }
    Ok(explorer.report)
}

/// The states to try at a point, deduplicated by key. Those in `known` are returned without their picks.
fn states(
    choices: &CrashChoices<'_>,
    limit: u64,
    samples: usize,
    rng: &mut SplitMix,
    known: &BTreeMap<u128, RecoveryResult>,
) -> (u64, bool, BTreeMap<u128, Option<Vec<usize>>>) {
    let mut built = 0;
    let mut found = BTreeMap::new();
    let mut each = |picks: &Picks| {
        built += 1;
        let key = choices.key(picks);
        found.entry(key).or_insert_with(|| (!known.contains_key(&key)).then(|| picks.to_vec()));
    };
    let exhaustive = choices.count() <= limit;
    if exhaustive {
        choices.each(&mut each)
    } else {
        choices.sample(samples, rng, &mut each)
    }
    (built, exhaustive, found)
}

impl Explorer {
    async fn point(
        &mut self,
        point: &PowerLossPoint,
        model: &DurabilityModel,
        checked: &mut BTreeSet<u128>,
    ) -> Result<(), String> {
        let choices = CrashChoices::of(&point.medium);
        let limit = if self.with_store { self.effort.exhaustive_store_max } else { self.effort.exhaustive_max };
        let (built, exhaustive, found) = states(&choices, limit, self.effort.samples, &mut self.rng, &self.first);
        self.report.points += 1;
        self.report.exhaustive += u64::from(exhaustive);
        self.report.combinations_max = self.report.combinations_max.max(choices.count());
        self.report.states += built;
        for (key, picks) in found {
            if !checked.insert(key) {
                continue;
            }
            if let Some(picks) = picks {
                let outcome = self.examine(&choices.image(&picks)).await;
                self.report.recovered += 1;
                self.first.insert(key, outcome);
            }
            let recovered = self.first[&key].clone()?;
            model.check(&recovered)?;
        }
        Ok(())
    }

    async fn start(&mut self, disk: &RecordingDisk) -> Result<(NodeStorage, RecoveredState), String> {
        self.starts += 1;
        if self.starts.is_multiple_of(64) {
            // Lets the tasks and timers of dropped nodes end.
            SimRuntime::sleep(Duration::from_millis(50)).await;
        }
        let opened = NodeStorage::open(disk, self.with_store, fresh_identity(self.starts)).await;
        let storage = opened.map_err(|error| format!("the node fails to start: {}", error.text))?;
        let recovered = storage.recovered().await?;
        Ok((storage, recovered))
    }

    /// Inspects an image, starts a node on it, writes to it, kills it and starts it again.
    async fn examine(&mut self, image: &CrashImage) -> RecoveryResult {
        let disk = RecordingDisk::new(image, None);
        let every = if self.with_store { self.effort.second_level_store_every } else { self.effort.second_level_every };
        let deeper = self.report.recovered.is_multiple_of(every);
        if deeper {
            disk.record();
        }
        if self.with_store
            && let Ok(inspection) =
                quorate::inside::inspect_on(&DynDisk::new(disk.clone()), super::node::data_dir(), false)
            && let Some(corruption) = inspection.damage
        {
            return Err(format!("`quorate inspect` reports corruption: {corruption}"));
        }
        let (storage, recovered) = self.start(&disk).await?;
        let points = disk.take_points();
        let expected =
            write_more(&storage, &recovered).await.map_err(|e| format!("the node recovers but cannot write: {e}"))?;
        let again = disk.kill();
        drop(storage);
        let (storage, after) = self.start(&again).await.map_err(|e| format!("at the next start, {e}"))?;
        again.kill();
        drop(storage);
        let same = (&after.identity, &after.log, &after.store, &after.bootstrap)
            == (&expected.identity, &expected.log, &expected.store, &expected.bootstrap);
        if !same || after.boot_epoch <= recovered.boot_epoch {
            return Err(format!("the node recovers and writes [{expected}], but restarts with [{after}]"));
        }
        if deeper {
            self.crash_in_recovery(&points, &recovered).await?;
        }
        Ok(recovered)
    }

    /// Loses power again during recovery: the next start must recover the same state.
    async fn crash_in_recovery(&mut self, points: &[PowerLossPoint], recovered: &RecoveredState) -> Result<(), String> {
        let new_identity = recovered.identity == fresh_identity(self.starts - 1);
        let limit = if self.with_store { 16 } else { self.effort.exhaustive_max };
        let mut checked = BTreeSet::new();
        for (number, point) in points.iter().enumerate() {
            let choices = CrashChoices::of(&point.medium);
            let samples = self.effort.second_level_samples;
            let (_, _, found) = states(&choices, limit, samples, &mut self.rng, &self.second);
            for (key, picks) in found {
                if !checked.insert(key) {
                    continue;
                }
                if let Some(picks) = picks {
                    let disk = RecordingDisk::new(&choices.image(&picks), None);
                    let started = self.start(&disk).await;
                    // Before the storage is dropped, which would commit once more.
                    disk.kill();
                    let outcome = started.map(|(_, recovered)| recovered);
                    self.report.second_level += 1;
                    self.second.insert(key, outcome);
                }
                let during = || format!("the power is lost again during recovery, after {:?}: ", points[number].what);
                let again = self.second[&key].as_ref().map_err(|e| during() + e)?;
                let same = (&again.log, &again.store, &again.bootstrap)
                    == (&recovered.log, &recovered.store, &recovered.bootstrap);
                if !same
                    || again.boot_epoch < recovered.boot_epoch
                    || (again.identity != recovered.identity && !new_identity)
                {
                    return Err(during() + &format!("the node first recovers [{recovered}], then [{again}]"));
                }
            }
        }
        Ok(())
    }
}
