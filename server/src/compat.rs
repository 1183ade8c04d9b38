//! The API of earlier releases, for programs that were written against one. Nothing in the project uses it.

#![deprecated(note = "renamed or replaced: see the upgrade page of the manual")]
#![allow(deprecated, missing_docs)]

pub use crate::Invocation as Command;

pub mod telemetry {
    pub use crate::logging::*;
}
