//! Measures the speed of runs by the size of the cluster: simulated seconds for each second of processor time, and
//! how much happens in them.
//!
//! `cargo run --profile dist -p sim --example speed [FIRST..END]` runs the seeds of a range, one after the other on one
//! thread, in the order of their cluster's size. It measures the time of the processor, so other work on the machine
//! disturbs little.
#![allow(clippy::disallowed_macros, reason = "an application: it prints")]

use std::ops::Range;

use sim::allocator::keep_freed_memory;
use sim::cpu_time::cpu_time;
use sim::run::run;
use sim::workload::Preset;

fn seeds() -> Result<Range<u64>, String> {
    let Some(text) = std::env::args().nth(1) else { return Ok(0..200) };
    let range = text.split_once("..").and_then(|(a, b)| Some(a.parse().ok()?..b.parse().ok()?));
    range.ok_or_else(|| format!("{text} is not a range of seeds: write it as A..B, for example 0..200"))
}

fn main() -> Result<(), String> {
    keep_freed_memory();
    let seeds = seeds()?;
    // A first run that is not measured: it does what a process does only once.
    run(&Preset::Mixed.draw(seeds.start), 0);
    println!("nodes  seeds  simulated s  CPU s  simulated s/core s  seeds/h/core  operations/core s  faults/core s");
    for nodes in [3, 5] {
        let began = cpu_time().as_secs_f64();
        let mut count = 0.0;
        let mut simulated = 0.0;
        let mut operations = 0.0;
        let mut faults = 0.0;
        for plan in seeds.clone().map(|seed| Preset::Mixed.draw(seed)).filter(|plan| plan.nodes == nodes) {
            let report = run(&plan, 0);
            if let Some(violation) = &report.violation {
                println!("seed {} violates: {}", report.seed, violation.property);
            }
            let stats = &report.stats;
            count += 1.0;
            simulated += stats.simulated_ns as f64 / 1e9;
            operations += (stats.acknowledged + stats.unknown + stats.not_applied) as f64;
            faults += stats.faults.values().sum::<u64>() as f64;
        }
        let cpu = (cpu_time().as_secs_f64() - began).max(1e-9);
        println!(
            "{nodes:>5}  {count:>5}  {simulated:>11.0}  {cpu:>5.2}  {:>18.0}  {:>12.0}  {:>17.0}  {:>13.0}",
            simulated / cpu,
            count / cpu * 3600.0,
            operations / cpu,
            faults / cpu,
        );
    }
    Ok(())
}
