//! The parser for the durations in flags.

use std::time::Duration;

/// Longer than any flag needs, and small enough to add to an `Instant`.
const DURATION_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Parses a number with the unit `ms`, `s`, `m`, `h` or `d`. The default unit is seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let number = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let units = [("ms", 0.001), ("", 1.0), ("s", 1.0), ("m", 60.0), ("h", 3600.0), ("d", 86400.0)];
    let unit = units.iter().find(|(name, _)| *name == &text[number.len()..]);
    let seconds = unit.zip(number.parse::<f64>().ok()).map(|((_, unit), number)| unit * number);
    match seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()) {
        Some(time) if time <= DURATION_MAX => Ok(time),
        Some(_) => Err("this is more than 10 years".to_owned()),
        None => Err("write a time as in 500ms, 30s, 5m, 2h or 1d".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_parse_with_units() {
        for (text, ms) in [("0", 0), ("3", 3000), ("250ms", 250), ("1.5s", 1500), ("2m", 120_000), ("1h", 3_600_000)] {
            assert_eq!(duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "s", "-1", "1x", "1 s", "inf", "NaN", "1e30", "9999d", "1h30m", "é"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }
}
