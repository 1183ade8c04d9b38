//! The API of earlier releases of `quorate-server`, for programs that were written against one.
//! Nothing in the project uses it.

#![deprecated(note = "renamed or replaced: see the upgrade page of the manual")]
#![allow(deprecated, missing_docs)]

/// Re-exported by [`crate::api::dialect`].
pub(crate) mod dialect {
    pub type Settings = crate::api::dialect::FlagNames;
}

/// Re-exported by [`crate::api::problem`].
pub(crate) mod problem {
    use crate::api::problem::{Problem, ProblemType};

    /// Freezes the exhaustive `Kind`, whose variants are a subset of [`ProblemType`].
    macro_rules! kinds {
        ($($kind:ident)*) => {
            #[derive(Clone, Copy, Debug, PartialEq, Eq)]
            pub enum Kind { $($kind),* }

            impl From<Kind> for ProblemType {
                fn from(kind: Kind) -> Self {
                    match kind { $(Kind::$kind => Self::$kind),* }
                }
            }
        };
    }
    kinds! {
        NotFound MethodNotAllowed KeyNotFound InvalidKey InvalidQuery InvalidJson InvalidRequest PreconditionFailed
        Forbidden TooLarge NoLeader LeaderChanged Unreachable Timeout Overloaded DiskFull Stopping Removed NotAdmitted
        NotLive NotReady MemberNotFound Conflict WouldLoseQuorum OutcomeUnknown Storage Internal
    }

    #[doc(hidden)]
    impl Problem {
        pub fn new(kind: Kind, detail: impl Into<String>) -> Self {
            ProblemType::from(kind).problem(detail)
        }
    }
}
