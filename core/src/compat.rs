//! The API of earlier releases, for programs that were written against one. Nothing in the project uses it.
//!
//! Each submodule is re-exported by the public module of the same name. An enum is aliased with `pub use`, because a
//! type alias would break `use Enum::Variant`.

#![deprecated(note = "renamed: see the upgrade page of the manual")]
#![allow(deprecated, missing_docs)]

use std::time::Duration;

use crate::bootstrap::{Bootstrap, BootstrapRecord, Claim, Promise};
use crate::cluster_time::ClusterTime;
use crate::config::Timing;
use crate::digest::Digest;
use crate::log::purge::Purgeable;
use crate::membership::{LeaderView, Proposal};
use crate::predecessor::{DialReaction, Listening};
use crate::types::NodeId;
use crate::wire::HandshakeError;

/// Defines each old method as a call of the new one.
macro_rules! renamed_methods {
    ($($type:ty: $old:ident($($arg:ident: $arg_type:ty),*) $(-> $result:ty)? => $new:ident;)*) => {$(
        #[doc(hidden)]
        impl $type {
            pub fn $old($($arg: $arg_type),*) $(-> $result)? {
                Self::$new($($arg),*)
            }
        }
    )*};
}

renamed_methods! {
    Bootstrap: kept(self: &mut Self, promise: Promise) => on_persisted;
    BootstrapRecord: alone(token: &str, name: &str, node_id: NodeId, peer_addrs: &[String]) -> Self => single_node;
    BootstrapRecord: of_program(self: Self, machine_version: u32, feature_level: u32) -> Self => with_versions;
    ClusterTime: heard(self: Self, term: u64, led_ns: u64) -> Duration => estimate;
    Digest: answered(self: &mut Self, index: u64, response: &[u8]) => add_response;
    HandshakeError: is_of_disk(self: &Self) -> bool => is_stale_disk;
    LeaderView<'_>: tend(self: Self) -> Option<Proposal> => next_step;
    Listening: hear(self: &mut Self, verdict: DialReaction, claim: Claim) => observe;
    Purgeable: upto(self: Self, needed: Option<u64>) -> Option<u64> => up_to;
    Timing: answer_ms(self: &Self) -> u64 => rpc_timeout_ms;
}

pub mod bootstrap {
    pub type RecordDamage = crate::bootstrap::RecordFileError;
}

pub mod log {
    pub type Damage = crate::log::LogCorruption;
}

pub mod recovery {
    pub use super::log::Damage;
    pub use crate::log::recovery::{CorruptionKind as DamageKind, SegmentAction as Verdict};
}

pub mod membership {
    pub use crate::membership::ChangeDecision as Verdict;

    pub type View<'a> = crate::membership::LeaderView<'a>;

    pub mod repeat {
        pub use crate::membership::retry::{by_id, done, id_of, is_retryable as is_repeatable, names};
    }
}

pub mod predecessor {
    pub use crate::predecessor::{
        DialReaction as Verdict, ListenResult as Heard, SingleNodeState as Standing, classify_dial as judge,
    };
}

pub mod state_keys {
    pub use crate::state_keys::{is_machine_key as is_machines, machine_key as shown};
}

pub mod wire {
    pub use crate::wire::{
        FanoutReply as Reply, MemberErrorKind as RefusalKind, QUERY_BYTES_MAX as QUESTION_BYTES_MAX,
        REPLY_BYTES_MAX as ANSWER_BYTES_MAX, RejectCode as RefusalCode, TransferError as TransferRefusal,
    };

    pub type Answer = crate::wire::ResponseEnvelope;
    pub type Begun = crate::wire::PullProgress;
    pub type MemberRefusal = crate::wire::MembershipError;
    pub type Question = crate::wire::FanoutQuery;
    pub type Refusal = crate::wire::HandshakeError;
    pub type Wanted = crate::wire::DialTarget;
}
