//! Human-readable dates, sizes, ages and lease ids.

use std::time::{Duration, SystemTime};

/// The last second of the year 9999, the limit of RFC 3339.
const DATE_S_MAX: u64 = 253_402_300_799;

/// Formats Unix time as RFC 3339, in UTC.
pub fn date(time_s: u64) -> String {
    humantime::format_rfc3339_seconds(SystemTime::UNIX_EPOCH + Duration::from_secs(time_s.min(DATE_S_MAX))).to_string()
}

/// "512 B", "1.5 GiB".
pub fn bytes(bytes: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    match units.into_iter().find(|(shift, _)| bytes >> shift > 0) {
        Some((shift, unit)) => format!("{:.1} {unit}", bytes as f64 / (1_u64 << shift) as f64),
        None => format!("{bytes} B"),
    }
}

/// "90 s", "3 h": uses the largest unit that gives at least 2.
pub fn age(seconds: u64) -> String {
    let units = [(86_400, "days"), (3600, "h"), (60, "min")];
    let (length, unit) = units.into_iter().find(|(length, _)| seconds >= 2 * length).unwrap_or((1, "s"));
    format!("{} {unit}", seconds / length)
}

/// "0.4 ms", "250 ms", "12 s".
pub fn latency(duration: Duration) -> String {
    match duration.as_millis() {
        0..10 => format!("{:.1} ms", duration.as_secs_f64() * 1_000.0),
        ms @ 10..10_000 => format!("{ms} ms"),
        _ => format!("{} s", duration.as_secs()),
    }
}

/// Formats a lease id as the REST API and the diagnostics show it.
pub fn lease_text(id: i64) -> String {
    format!("{id:016x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_sizes_and_ages_are_formatted() {
        assert_eq!([0, u64::MAX].map(date), ["1970-01-01T00:00:00Z", "9999-12-31T23:59:59Z"]);
        assert_eq!([0, 1023, 1536, 5 << 30].map(bytes), ["0 B", "1023 B", "1.5 KiB", "5.0 GiB"]);
        assert_eq!([0, 119, 120, 100_000, 200_000].map(age), ["0 s", "119 s", "2 min", "27 h", "2 days"]);
        let latencies = [420, 10_000, 9_999_999, 75_000_000].map(Duration::from_micros).map(latency);
        assert_eq!(latencies, ["0.4 ms", "10 ms", "9999 ms", "75 s"]);
    }
}
