//! The names of nodes.

/// The rule that [`is_name`] checks.
pub const NAME_RULE: &str = "a name must not be empty or have '=', ',' or a control character";

/// Whether a node may have this name.
pub fn is_name(name: &str) -> bool {
    !name.is_empty() && !name.contains(|c: char| matches!(c, '=' | ',') || c.is_control())
}
