//! Describes a member's scrubber, for `quorate status` and `quorate scrub`.

use quorate_store::inside::responses::ScrubStatus;
use quorate_store::inside::util::units::age;

use super::progress::{bytes_progress, pluralize};

/// The current pass, or else the last one.
pub(crate) fn pass(scrub: &ScrubStatus) -> String {
    let disabled = if scrub.periodic { "" } else { "disabled, " };
    match (scrub.pass_bytes, scrub.last_pass_age_seconds) {
        (Some(bytes), _) => format!("has verified {}", bytes_progress(bytes, scrub.total_bytes)),
        (None, Some(seconds)) => format!("{disabled}last pass {} ago", age(seconds)),
        (None, None) => format!("{disabled}no pass yet"),
    }
}

/// The corruption that the member has met since it started.
pub(crate) fn findings(scrub: &ScrubStatus) -> String {
    let counts = [
        (scrub.corrupt_values, "value", "NOT repaired"),
        (u64::from(scrub.log_corrupt), "WAL segment", "NOT repaired"),
        (scrub.values_repaired, "value", "repaired"),
        (scrub.log_repairs, "WAL segment", "repaired"),
    ];
    let found = counts.into_iter().filter(|(count, ..)| *count > 0);
    let mut found: Vec<_> = found.map(|(count, thing, state)| format!("{} {state}", pluralize(count, thing))).collect();
    found.extend(scrub.repair_pending.then(|| "a repair awaits a defragmentation".to_owned()));
    if found.is_empty() { "no corruption".to_owned() } else { found.join(", ") }
}
