//! Parses flag values as Go's standard library does.

use std::time::Duration;

use clap::{Arg, ArgAction};

/// Lets a switch be written `--join`, `--join=true` or `--join=false`. The next argument is never its value.
pub(crate) fn switch(arg: Arg) -> Arg {
    let arg = arg.action(ArgAction::Set).num_args(0..=1).require_equals(true).value_name("BOOL");
    arg.default_value("false").default_missing_value("true").value_parser(boolean)
}

/// `strconv.ParseBool`.
pub(crate) fn boolean(text: &str) -> Result<bool, &'static str> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err("write true or false"),
    }
}

/// An integer as in the `flag` package: `0x10`, `0o20`, `020`, `0b10000` and `1_6` are all 16.
pub(crate) fn integer<N: TryFrom<i128>>(text: &str) -> Result<N, &'static str> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text).replace('_', "").to_ascii_lowercase();
    let (digits, radix) = match unsigned.split_at_checked(2) {
        Some(("0x", digits)) => (digits, 16),
        Some(("0o", digits)) => (digits, 8),
        Some(("0b", digits)) => (digits, 2),
        _ => (unsigned.as_str(), if unsigned.starts_with('0') { 8 } else { 10 }),
    };
    let number = i128::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with(['-', '+']));
    let number = number.ok_or("write a whole number, without a unit")?;
    N::try_from(if text.starts_with('-') { -number } else { number }).map_err(|_| "the number is negative or too large")
}

/// `time.ParseDuration`, without negative durations.
pub(crate) fn duration(text: &str) -> Result<Duration, &'static str> {
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    let mut sum = Duration::ZERO;
    if rest == "0" {
        return Ok(sum);
    }
    loop {
        // Go stores nanoseconds in 63 bits. Adding that much to an `Instant` cannot overflow.
        let more = take_duration(&mut rest).and_then(|part| sum.checked_add(part));
        sum = more
            .filter(|sum| i64::try_from(sum.as_nanos()).is_ok())
            .ok_or("write a time such as 500ms, 5s or 1h30m")?;
        if rest.is_empty() {
            return Ok(sum);
        }
    }
}

/// Consumes a number and its unit from the start of `text`.
fn take_duration(text: &mut &str) -> Option<Duration> {
    let is_of_number = |c: char| c.is_ascii_digit() || c == '.';
    let (number, rest) = text.split_at(text.find(|c| !is_of_number(c))?);
    let (unit, rest) = rest.split_at(rest.find(is_of_number).unwrap_or(rest.len()));
    *text = rest;
    let seconds = match unit {
        "ns" => 1e-9,
        "us" | "\u{b5}s" | "\u{3bc}s" => 1e-6,
        "ms" => 1e-3,
        "s" => 1.0,
        "m" => 60.0,
        "h" => 3600.0,
        _ => return None,
    };
    Duration::try_from_secs_f64(number.parse::<f64>().ok()? * seconds).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_parse_as_in_go() {
        for text in ["16", "+16", "0x10", "0X10", "0o20", "020", "0b10000", "1_6"] {
            assert_eq!(integer(text), Ok(16_u8), "{text}");
        }
        assert_eq!((integer("0"), integer("-1")), (Ok(0_u8), Ok(-1_i8)));
        for text in ["", "-1", "--1", "256", "08", "0x", "0x+1", "1.0", "8G", "1é"] {
            assert!(integer::<u8>(text).is_err(), "{text}");
        }
    }

    #[test]
    fn durations_parse_as_in_go() {
        for (text, ms) in [("0", 0), ("0s", 0), ("200ms", 200), ("1.5s", 1500), ("1h1m0s", 3_660_000), ("2000µs", 2)] {
            assert_eq!(duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "5", "s", "-1s", "1d", "1s5", "1..s", "9999999h", "99999999999999999999999h"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }
}
