//! Files that a newer program has written.

use std::fmt::Display;

/// What every decoder says of a file whose format is `found`, if this program knows the formats up to `known`.
pub fn newer_format(found: impl Display, known: impl Display) -> String {
    format!("written by a newer program: format {found}, this one knows {known}; start the newer program")
}
