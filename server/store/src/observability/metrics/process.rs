//! Prometheus's standard process metrics. Those that the system does not report are omitted: most need Linux's `/proc`.

use std::fmt;
use std::fs;

use prometheus_client::metrics::counter::ConstCounter;
use rustix::process::{Resource, getrlimit};

use super::page::MetricsPage;

/// The time unit in `/proc` (`USER_HZ`), regardless of the kernel's internal tick rate.
const TICKS_PER_SECOND: u64 = 100;

pub(super) fn write(page: &mut MetricsPage<'_>) -> fmt::Result {
    let [status, stat, system] =
        ["/proc/self/status", "/proc/self/stat", "/proc/stat"].map(|path| fs::read_to_string(path).unwrap_or_default());
    let bytes = |name| field_value(&status, name).map(|kib| kib << 10);
    let times = ProcessTimes::parse(&stat);
    let started =
        times.zip(field_value(&system, "btime")).map(|(times, boot)| boot + times.start_ticks / TICKS_PER_SECOND);
    let open = fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as u64);
    let gauges = [
        ("process_resident_memory_bytes", "Resident memory.", bytes("VmRSS:")),
        ("process_virtual_memory_bytes", "Virtual memory.", bytes("VmSize:")),
        ("process_threads", "Threads.", field_value(&status, "Threads:")),
        ("process_open_fds", "Open files and connections.", open),
        ("process_max_fds", "The limit of open files and connections.", getrlimit(Resource::Nofile).current),
        ("process_start_time_seconds", "Unix time at which the process started.", started),
    ];
    for (name, help, value) in gauges {
        value.map_or(Ok(()), |value| page.gauge(&[name], help, value))?;
    }
    let Some(times) = times else { return Ok(()) };
    let seconds = times.cpu_ticks as f64 / TICKS_PER_SECOND as f64;
    page.one(&["process_cpu_seconds_total"], "User and system time.", ConstCounter::new(seconds))
}

pub(super) fn resident_bytes() -> Option<u64> {
    field_value(&fs::read_to_string("/proc/self/status").ok()?, "VmRSS:").map(|kib| kib << 10)
}

/// User and system time.
pub(super) fn cpu_seconds() -> Option<f64> {
    let times = ProcessTimes::parse(&fs::read_to_string("/proc/self/stat").ok()?)?;
    Some(times.cpu_ticks as f64 / TICKS_PER_SECOND as f64)
}

/// The first number in the line that starts with `name`.
fn field_value(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ProcessTimes {
    cpu_ticks: u64,
    /// Since boot.
    start_ticks: u64,
}

impl ProcessTimes {
    /// Fields are numbered as in proc_pid_stat(5). The second is the process name, which may have spaces and brackets.
    fn parse(stat: &str) -> Option<Self> {
        let (_, from_third) = stat.rsplit_once(')')?;
        let field = |number: usize| from_third.split_whitespace().nth(number - 3)?.parse::<u64>().ok();
        Some(Self { cpu_ticks: field(14)? + field(15)?, start_ticks: field(22)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_stat_parses_with_any_process_name() {
        let stat = "1 (a) b) S 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23";
        assert_eq!(ProcessTimes::parse(stat), Some(ProcessTimes { cpu_ticks: 29, start_ticks: 22 }));
        assert_eq!((ProcessTimes::parse(""), ProcessTimes::parse("1 (a) S 4")), (None, None));
    }
}
