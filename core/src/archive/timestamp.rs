//! Wall-clock times, as an archive stores them and an operator types them.
#![allow(clippy::disallowed_types, reason = "this file converts times, and reads no clock")]

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The last millisecond of the year 9999, after which RFC 3339 has no dates.
const MILLIS_MAX: u64 = 253_402_300_799_999;

/// A wall-clock time with a resolution of one millisecond. It is displayed and parsed as in RFC 3339.
///
/// ```
/// use quorate_core::archive::Timestamp;
///
/// let time: Timestamp = "2027-01-01 10:30:00+01:00".parse()?;
/// assert_eq!(time.to_string(), "2027-01-01T09:30:00.000Z");
/// # Ok::<(), String>(())
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp(u64);

impl Timestamp {
    /// The time that is this many milliseconds after the start of 1970, but at most the end of 9999.
    pub fn from_unix_millis(millis: u64) -> Self {
        Self(millis.min(MILLIS_MAX))
    }

    /// The milliseconds since the start of 1970.
    pub fn unix_millis(self) -> u64 {
        self.0
    }

    /// The time since `earlier`; zero if that is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

impl From<SystemTime> for Timestamp {
    fn from(time: SystemTime) -> Self {
        let millis = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        Self::from_unix_millis(u64::try_from(millis).unwrap_or(u64::MAX))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(self.0)).to_string())
    }
}

impl FromStr for Timestamp {
    type Err = String;

    /// The time zone is required: a wrong guess would restore hours too much or too little.
    fn from_str(text: &str) -> Result<Self, String> {
        parse(text.trim()).ok_or_else(|| {
            "expected a time with its zone, such as '2027-01-01 09:30:00Z' or '2027-01-01 10:30:00+01:00'".to_owned()
        })
    }
}

fn parse(text: &str) -> Option<Timestamp> {
    let (local, east_ms) = match text.strip_suffix('Z').or_else(|| text.strip_suffix("UTC")) {
        Some(local) => (local, 0),
        None => {
            let (local, offset) = text.split_at(text.rfind(['+', '-'])?);
            (local, parse_offset_ms(offset)?)
        }
    };
    let local = local.trim_end();
    if !local.is_ascii() || !local.ends_with(|last: char| last.is_ascii_digit()) || local.contains('+') {
        return None;
    }
    let local = Timestamp::from(humantime::parse_rfc3339_weak(local).ok()?);
    local.0.checked_add_signed(-east_ms).map(Timestamp::from_unix_millis)
}

/// Parses `+01:00` or `+0100`.
fn parse_offset_ms(text: &str) -> Option<i64> {
    let (sign, digits) = text.split_at_checked(1)?;
    let (hours, minutes) = digits.split_once(':').or_else(|| digits.split_at_checked(2))?;
    if hours.len() != 2 || minutes.len() != 2 {
        return None;
    }
    let hours: u8 = hours.parse().ok().filter(|hours| *hours < 24)?;
    let minutes: u8 = minutes.parse().ok().filter(|minutes| *minutes < 60)?;
    let millis = (i64::from(hours) * 60 + i64::from(minutes)) * 60_000;
    Some(if sign == "-" { -millis } else { millis })
}
