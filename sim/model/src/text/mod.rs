//! The model's types as text, for the explanations of violations and for timelines.
//!
//! A request is a command, such as `put "a" = "1" with lease 7`, and a response is what follows "returned". Fields
//! that have their default value are omitted. Long values and lists are shortened, so [`first_difference`] names the
//! place in which two responses differ.

mod auth;
mod call;
mod cluster;
mod difference;
mod kv;
mod lease;
mod lock;
mod rejection;
mod settings;
mod watch;

use std::fmt::Display;
use std::time::Duration;

pub use self::cluster::{configuration, configurations};
pub use self::difference::first_difference;
pub(crate) use self::difference::{contents_difference, value_difference};

/// The items of a list after this many are only counted.
const SHOWN_ITEMS_MAX: usize = 6;

/// The first items with commas between them, or `none`.
pub fn list(items: impl IntoIterator<Item: Display>) -> String {
    joined(items, ", ")
}

/// The first items with a separator between them, or `none`.
pub fn joined(items: impl IntoIterator<Item: Display>, separator: &str) -> String {
    let mut items = items.into_iter();
    let mut shown: Vec<_> = items.by_ref().take(SHOWN_ITEMS_MAX).map(|item| item.to_string()).collect();
    let omitted = items.count();
    if omitted > 0 {
        shown.push(format!("and {omitted} more"));
    }
    if shown.is_empty() { "none".to_owned() } else { shown.join(separator) }
}

/// The value, or `none`.
pub fn or_none(value: Option<impl Display>) -> String {
    value.map_or_else(|| "none".to_owned(), |value| value.to_string())
}

/// A duration or a cluster time, to the nanosecond: `1.5s`.
pub(crate) fn time(time: Duration) -> String {
    format!("{time:?}")
}

/// Text in quotes, which show that it is empty.
fn quoted(text: &str) -> String {
    format!("{text:?}")
}

/// The text if the condition holds.
fn when(condition: bool, text: &str) -> &str {
    if condition { text } else { "" }
}

/// The label and the value, if there is one.
fn labeled(label: &str, value: Option<impl Display>) -> String {
    value.map_or_else(String::new, |value| format!("{label} {value}"))
}

/// The label and the number, unless it is 0.
fn nonzero(label: &str, number: i64) -> String {
    labeled(label, (number != 0).then_some(number))
}

/// The label and the items, unless there are none.
fn nonempty(label: &str, items: &[impl Display]) -> String {
    labeled(label, (!items.is_empty()).then(|| list(items)))
}
