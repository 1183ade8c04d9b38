//! Parts of the sentences that explain violations.

use std::fmt::Display;

/// The value, or `none`.
pub(crate) fn or_none(value: Option<impl Display>) -> String {
    value.map_or_else(|| "none".to_owned(), |value| value.to_string())
}

/// The items with commas between them, or `none`.
pub(crate) fn list(items: impl IntoIterator<Item: Display>) -> String {
    let items: Vec<_> = items.into_iter().map(|item| item.to_string()).collect();
    if items.is_empty() { "none".to_owned() } else { items.join(", ") }
}

/// The names of these machines: `n1, n3`.
pub(crate) fn node_names(nodes: &[u32]) -> String {
    list(nodes.iter().map(|node| format!("n{node}")))
}
