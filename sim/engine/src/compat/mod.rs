//! The API of earlier releases, for programs that were written against one. Nothing in the project uses it.
//!
//! Each module here is re-exported by the public module of the same name. An enum is aliased with `pub use`, because a
//! type alias would break `use Enum::Variant`.

#![deprecated(note = "renamed or replaced: see the upgrade page of the manual")]
#![allow(deprecated, missing_docs)]

pub mod harness {
    pub use crate::harness::TrialOp as Ask;
}

pub mod platform {
    use std::path::Path;

    use crate::platform::{CorruptBytes, Corruption, DiskFailure, Drive, Network, SimWake, StalledConnections};

    pub type DamagedBytes = CorruptBytes;
    pub type Failure = DiskFailure;

    #[doc(hidden)]
    impl Drive {
        pub fn set_bell(&self, bell: SimWake) {
            self.set_wake(bell);
        }

        pub fn harms(&self) -> Vec<DamagedBytes> {
            self.corruptions()
        }

        pub fn damage(&self, path: &Path, offset: u64, how: Corruption, seen: bool) -> Vec<u64> {
            self.corrupt(path, offset, how, seen)
        }
    }

    #[doc(hidden)]
    impl Network {
        pub fn let_go(&self, detained: &StalledConnections) {
            self.release(detained);
        }
    }
}

pub mod property {
    use crate::property as new;

    pub const ANSWERS_ALL_WRITES: &str = new::ALL_WRITES_COMPLETE;
    pub const DAMAGE_IS_FOUND: &str = new::CORRUPTION_IS_DETECTED;
    pub const DOUBLES_ARE_REFUSED: &str = new::COPIES_ARE_REJECTED;
    pub const MEMBERS_AS_TOLD: &str = new::FAILED_REMOVAL_INVISIBLE;
    pub const NEVER_ALONE: &str = new::NO_FORCED_SPLIT;
}

pub mod subject {
    pub use crate::subject::OpStatus as Fate;

    pub type Answer<A> = crate::subject::OpResponse<A>;
    pub type Judgement = crate::subject::CheckResult;
}
