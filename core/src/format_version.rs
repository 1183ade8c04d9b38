//! The error text for files in a newer format.

use std::fmt::Display;

/// The error text of every decoder for a file in format `found`, if this binary supports formats up to `known`.
pub fn newer_format(found: impl Display, known: impl Display) -> String {
    format!("written by a newer version: format {found}, this binary supports {known}; start the newer binary")
}
