//! Parts of the sentences that explain violations.

/// A number with its noun: `index 7`, or `no index`.
pub(crate) fn numbered(noun: &str, number: Option<u64>) -> String {
    number.map_or_else(|| format!("no {noun}"), |number| format!("{noun} {number}"))
}
