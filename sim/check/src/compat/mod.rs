//! The API of earlier releases, for programs that were written against one. Nothing in the project uses it.
//!
//! `auth`, `etcd` and `kv_model` are frozen models of the store, which the reference model in `sim/model` supersedes.
//!
//! `rights` is the former name of `auth`. Each other submodule is re-exported by the public module whose old names it
//! holds. An enum is aliased with `pub use`, because a type alias would break `use Enum::Variant`.

#![deprecated(note = "renamed or superseded: see the upgrade page of the manual")]
#![allow(deprecated, missing_docs)]

pub mod auth;
pub mod etcd;
pub mod kv_model;

use std::time::Duration;

use crate::etcd::request::{Write, WriteResponse};
use crate::etcd::store::Store;
use crate::history::Outcome;
use crate::raft::{At, DurableVote};

#[doc(hidden)]
impl DurableVote {
    pub fn observe_told(&mut self, at: At, term: u64) {
        self.observe_sent(at, term);
    }
}

#[doc(hidden)]
impl Outcome {
    pub fn is_refusal(&self) -> bool {
        self.is_rejected()
    }
}

#[doc(hidden)]
impl Store {
    pub fn carry_out(&mut self, write: &Write, time: Duration) -> WriteResponse {
        self.apply(write, time)
    }

    pub fn cut(&self) -> u64 {
        self.compacted_by_age()
    }
}

pub mod etcd_modules {
    pub mod answers {
        pub use crate::etcd::responses::check;
    }
}

pub mod etcd_request {
    pub use crate::etcd::request::{StepResult as Did, WriteOutput as Done};

    pub type Answer = crate::etcd::request::WriteResponse;
    pub type Found = crate::etcd::request::RangeResult;
    pub type Span = crate::etcd::request::KeyRange;
}

pub mod etcd_watches {
    pub use crate::etcd::watches::{
        DELIVERS_CHANGES as TELLS_CHANGES, GAPS_ARE_REPORTED as GAPS_ARE_TOLD, MessageKind as Says, WatchLog as Tape,
    };
}

pub mod log_order {
    pub use super::kv_model;
    pub use crate::log_order::CallResult as Learnt;

    pub type Place = crate::log_order::LogPosition;
}

pub mod rights {
    pub use crate::auth::{check, denied as refused, moment, request, tokens};

    pub mod effects {
        pub use crate::auth::effects::{CHANGES_NOTHING, WRITE_IS_AUTHORIZED as WRITTEN_BY_RIGHT, check};
    }

    pub mod exchange {
        pub use crate::auth::exchange::{AuthResult as Answer, Credential, Exchange, WatchNotice as Says};
    }

    pub mod model {
        pub type Rights<'a> = crate::auth::model::AuthModel<'a>;
    }

    pub mod served {
        pub use crate::auth::served::{NEEDS_PERMISSION as NEEDS_ITS_RIGHT, check};
    }

    pub mod watches {
        pub use crate::auth::watches::{
            ENDS_ON_REVOKE as ENDS_WITH_ITS_RIGHT, EVENT_IS_AUTHORIZED as TELLS_BY_RIGHT, check,
        };
    }
}
