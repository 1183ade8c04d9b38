//! Sweep results as JSON, and their merging.

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_sim::SplitMix;
use quorate_sim::run::Stats;
use serde_json::{Map, Value, json};

use super::shard::{SeedRange, Shard};
use super::{SweepSummary, add};
use crate::run::run;
use crate::workload::Preset;

/// The version of the JSON format.
const FORMAT: u64 = 1;

/// Why a record cannot be read or merged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SweepError(String);

impl SweepError {
    pub(super) fn new(what: String) -> Self {
        Self(what)
    }
}

impl std::fmt::Display for SweepError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// A run that violated a property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeedFailure {
    /// The seed.
    pub seed: u64,
    /// The property.
    pub property: String,
    /// The explanation of the violation.
    pub explanation: String,
}

/// The result of a sweep, in a form that can be merged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SweepRecord {
    /// The version of the simulator.
    pub version: String,
    /// The trace hash of one seed. It is the same wherever the same code runs.
    pub fingerprint: u64,
    /// The seeds that ran, as shards of ranges.
    pub ran: Vec<SeedRange>,
    /// How many seeds ran.
    pub seeds: u64,
    /// A hash over the trace hashes of all seeds, independent of their order.
    pub hash: u64,
    /// The CPU time, in milliseconds.
    pub core_ms: u64,
    /// The summed statistics.
    pub stats: Stats,
    /// The failures, by seed.
    pub failures: Vec<SeedFailure>,
}

/// Identifies the code that a sweep runs: its version, and the trace hash of one seed.
fn fingerprint(api: Preset) -> (String, u64) {
    (env!("CARGO_PKG_VERSION").to_owned(), run(&api.draw(0), 0).hash)
}

impl SweepRecord {
    /// The record of a sweep over a shard of `seeds`. Runs one more seed for the fingerprint.
    pub fn new(seeds: &Range<u64>, shard: Shard, summary: &SweepSummary) -> Self {
        let (version, fingerprint) = fingerprint(summary.api);
        let mixed = |(seed, hash): (&u64, &u64)| SplitMix::new(seed ^ hash.rotate_left(32)).next();
        let part = SeedRange { seeds: seeds.start..summary.end, shard };
        let failures = summary.failures.iter().filter_map(|report| {
            let violation = report.violation.as_ref()?;
            Some(SeedFailure {
                seed: report.seed,
                property: violation.property.to_owned(),
                explanation: violation.explanation.clone(),
            })
        });
        let mut failures: Vec<SeedFailure> = failures.collect();
        failures.sort_by_key(|failure| failure.seed);
        Self {
            version,
            fingerprint,
            ran: Some(part).filter(|part| part.count() > 0).into_iter().collect(),
            seeds: summary.seeds,
            hash: summary.hashes.iter().map(mixed).fold(0, u64::wrapping_add),
            core_ms: summary.cpu.as_millis() as u64,
            stats: summary.stats.clone(),
            failures,
        }
    }

    /// The record as JSON.
    pub fn to_json(&self) -> String {
        let Stats { simulated_ns, acknowledged, unknown, not_applied, restarts, .. } = self.stats;
        let part = |s: &SeedRange| json!({ "seeds": [s.seeds.start, s.seeds.end], "shard": s.shard.to_string() });
        let failure = |f: &SeedFailure| json!({ "seed": f.seed, "property": f.property, "explanation": f.explanation });
        let value = json!({
            "format": FORMAT,
            "version": self.version,
            "fingerprint": format!("{:016x}", self.fingerprint),
            "ran": self.ran.iter().map(part).collect::<Vec<_>>(),
            "seeds": self.seeds,
            "hash": format!("{:016x}", self.hash),
            "core_ms": self.core_ms,
            "figures": {
                "simulated_ns": simulated_ns, "acknowledged": acknowledged, "unknown": unknown,
                "not_applied": not_applied, "restarts": restarts,
            },
            "faults": self.stats.faults,
            "reached": self.stats.reached,
            "disk": self.stats.disk,
            "points": self.stats.points,
            "net": self.stats.net,
            "failures": self.failures.iter().map(failure).collect::<Vec<_>>(),
        });
        format!("{value:#}\n")
    }

    /// Reads what [`SweepRecord::to_json`] wrote.
    ///
    /// # Errors
    /// The first field that is missing or invalid.
    pub fn from_json(text: &str) -> Result<Self, SweepError> {
        let value: Value = serde_json::from_str(text).map_err(|e| SweepError(format!("it is not JSON: {e}")))?;
        let top = JsonFields(value.as_object().ok_or_else(|| SweepError("it is not a JSON object".to_owned()))?);
        match top.number("format")? {
            FORMAT => {}
            other => {
                return Err(SweepError(format!("it has format {other}, but this version reads only format {FORMAT}")));
            }
        }
        let figures = JsonFields(top.object("figures")?);
        let stats = Stats {
            simulated_ns: figures.number("simulated_ns")?,
            acknowledged: figures.number("acknowledged")?,
            unknown: figures.number("unknown")?,
            not_applied: figures.number("not_applied")?,
            restarts: figures.number("restarts")?,
            faults: top.counts("faults")?,
            reached: top.counts("reached")?,
            disk: top.counts("disk")?,
            points: top.counts("points")?,
            net: top.counts("net")?,
        };
        Ok(Self {
            version: top.text("version")?.to_owned(),
            fingerprint: top.hex("fingerprint")?,
            ran: top.list("ran")?.iter().map(seed_range).collect::<Result<_, _>>()?,
            seeds: top.number("seeds")?,
            hash: top.hex("hash")?,
            core_ms: top.number("core_ms")?,
            stats,
            failures: top.list("failures")?.iter().map(failure).collect::<Result<_, _>>()?,
        })
    }
}

/// The fields of a JSON object, by name.
struct JsonFields<'a>(&'a Map<String, Value>);

impl<'a> JsonFields<'a> {
    fn get<T>(&self, name: &str, what: &str, read: impl FnOnce(&'a Value) -> Option<T>) -> Result<T, SweepError> {
        let value = self.0.get(name).ok_or_else(|| SweepError(format!("it has no {name:?}")))?;
        read(value).ok_or_else(|| SweepError(format!("its {name:?} is not {what}")))
    }

    fn number(&self, name: &str) -> Result<u64, SweepError> {
        self.get(name, "a number", Value::as_u64)
    }

    fn text(&self, name: &str) -> Result<&'a str, SweepError> {
        self.get(name, "a string", Value::as_str)
    }

    fn hex(&self, name: &str) -> Result<u64, SweepError> {
        self.get(name, "a number of 16 hexadecimal digits", |v| u64::from_str_radix(v.as_str()?, 16).ok())
    }

    fn list(&self, name: &str) -> Result<&'a Vec<Value>, SweepError> {
        self.get(name, "a list", Value::as_array)
    }

    fn object(&self, name: &str) -> Result<&'a Map<String, Value>, SweepError> {
        self.get(name, "an object", Value::as_object)
    }

    fn counts(&self, name: &str) -> Result<BTreeMap<&'static str, u64>, SweepError> {
        let counts = self.object(name)?.iter().map(|(what, count)| {
            let count =
                count.as_u64().ok_or_else(|| SweepError(format!("{what:?} in its {name:?} is not a number")))?;
            // There are few distinct names, and they are needed until the process exits.
            Ok((&*what.clone().leak(), count))
        });
        counts.collect()
    }
}

fn fields(value: &Value) -> Result<JsonFields<'_>, SweepError> {
    value
        .as_object()
        .map(JsonFields)
        .ok_or_else(|| SweepError("one of its lists has an element that is not an object".to_owned()))
}

fn seed_range(value: &Value) -> Result<SeedRange, SweepError> {
    let fields = fields(value)?;
    let seeds = fields.get("seeds", "two ascending numbers", |value| {
        let [start, end] = value.as_array()?.as_slice() else { return None };
        let start = start.as_u64()?;
        let end = end.as_u64()?;
        (start < end).then_some(start..end)
    })?;
    let shard = fields.text("shard")?.parse().map_err(|e| SweepError(format!("its \"shard\": {e}")))?;
    Ok(SeedRange { seeds, shard })
}

fn failure(value: &Value) -> Result<SeedFailure, SweepError> {
    let fields = fields(value)?;
    let text = |name| fields.text(name).map(str::to_owned);
    Ok(SeedFailure { seed: fields.number("seed")?, property: text("property")?, explanation: text("explanation")? })
}

/// The sum of several sweeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergedSweep {
    /// The merged record.
    pub record: SweepRecord,
    /// How many seeds between the first and the last did not run.
    pub missing: u64,
}

/// Merges sweeps. Each has a name, for use in errors.
///
/// # Errors
/// There are no records, they come from different code, or a seed may have run in two of them.
pub fn merge(records: Vec<(String, SweepRecord)>) -> Result<MergedSweep, SweepError> {
    let mut records = records.into_iter();
    let (first, mut sum) = records.next().ok_or_else(|| SweepError("there is nothing to merge".to_owned()))?;
    let mut names = vec![(first.clone(), sum.ran.clone())];
    for (name, record) in records {
        let of = |r: &SweepRecord| format!("version {} (seed 0 hashes to {:016x})", r.version, r.fingerprint);
        if (&record.version, record.fingerprint) != (&sum.version, sum.fingerprint) {
            let one = of(&sum);
            let other = of(&record);
            return Err(SweepError(format!(
                "{first} is from {one}, {name} from {other}: merge sweeps of the same code"
            )));
        }
        for (earlier, ran) in &names {
            disjoint((earlier, ran), (&name, &record.ran))?;
        }
        sum.seeds += record.seeds;
        sum.hash = sum.hash.wrapping_add(record.hash);
        sum.core_ms += record.core_ms;
        add(&mut sum.stats, &record.stats);
        sum.failures.extend(record.failures);
        names.push((name, record.ran));
    }
    sum.failures.sort_by_key(|failure| failure.seed);
    sum.ran = joined(names.into_iter().flat_map(|(_, ran)| ran).collect());
    let ends = sum.ran.iter().fold(None, |ends: Option<Range<u64>>, part| {
        let ends = ends.unwrap_or(part.seeds.clone());
        Some(ends.start.min(part.seeds.start)..ends.end.max(part.seeds.end))
    });
    let missing = ends.map_or(0, |ends| (ends.end - ends.start).saturating_sub(sum.seeds));
    Ok(MergedSweep { record: sum, missing })
}

fn disjoint(one: (&str, &[SeedRange]), other: (&str, &[SeedRange])) -> Result<(), SweepError> {
    for a in one.1 {
        for b in other.1.iter().filter(|b| a.overlaps(b)) {
            let both = format!("{} ran {a}, {} ran {b}", one.0, other.0);
            if a.shard.of != b.shard.of {
                return Err(SweepError(format!("{both}: all shards of a range must be shards of the same number")));
            }
            if a.shard == b.shard {
                return Err(SweepError(format!("{both}: these overlap")));
            }
        }
    }
    Ok(())
}

/// Replaces each complete set of shards with its range, and joins adjacent ranges.
fn joined(mut parts: Vec<SeedRange>) -> Vec<SeedRange> {
    parts.sort_by_key(|s| (s.seeds.start, s.seeds.end, s.shard.of, s.shard.index));
    let mut ranges: Vec<Vec<SeedRange>> = Vec::new();
    for part in parts {
        match ranges.last_mut().filter(|r| r[0].seeds == part.seeds && r[0].shard.of == part.shard.of) {
            Some(range) => range.push(part),
            None => ranges.push(vec![part]),
        }
    }
    let whole = |range: Vec<SeedRange>| {
        if range.len() as u64 == range[0].shard.of {
            vec![SeedRange { seeds: range[0].seeds.clone(), shard: Shard::ALL }]
        } else {
            range
        }
    };
    let mut joined: Vec<SeedRange> = Vec::new();
    for part in ranges.into_iter().flat_map(whole) {
        match joined.last_mut().filter(|last| last.shard == part.shard && last.seeds.end == part.seeds.start) {
            Some(last) => last.seeds.end = part.seeds.end,
            None => joined.push(part),
        }
    }
    joined
}
