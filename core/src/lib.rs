//! The pure half of Quorate: the logic of a replicated state machine that needs no clock, thread, file, socket or
//! random number.
//!
//! openraft implements consensus. This crate has the logic around it, as pure functions: the WAL format and write
//! order, crash recovery, the peer protocol, and the state machine interface. The `quorate` crate performs the I/O: on
//! tokio, files and TCP in production, and on simulated ones in the simulator.
//!
//! ```text
//!              quorate: threads, files, sockets, timers (or simulated ones)
//!  ─────────────────┬──────────────────┬────────────────────┬──────────────────────
//!   bytes, steps    │ frames           │ announcements      │ commands
//!                   ▼                  ▼                    ▼
//!   [log]  ── batches,          [wire] ── frames,    [bootstrap] ── first    [StateMachine] ── your
//!   [snapshot] ── chunks,       handshake,           members of a cluster,   `apply`, or [kv]: JSON
//!   [identity]                  messages             [membership]            with revisions
//!                   │                  │                    │
//!                   └──────────────────┴──── [types] ───────┘
//!                            terms, votes, entries, memberships
//! ```
//!
//! # A state machine, without a cluster
//!
//! A state machine is a function of a command and the state, and any ordered map of byte strings can be the state. So
//! its tests need no cluster:
//!
//! ```
//! use std::collections::BTreeMap;
//!
//! use bytes::Bytes;
//! use quorate_core::{Context, LogId, StateMachine, StateMut};
//!
//! /// Every command is a name to greet; the response counts the greetings.
//! struct Greeter;
//!
//! impl StateMachine for Greeter {
//!     fn apply(&self, _: &Context, name: &Bytes, state: &mut dyn StateMut) -> Bytes {
//!         let count = state.get(name).map_or(0, |count| count[0]) + 1;
//!         state.put(name.clone(), vec![count].into());
//!         vec![count].into()
//!     }
//! }
//!
//! let mut state = BTreeMap::new();
//! assert_eq!(Greeter.apply(&Context::new(LogId::new(1, 0)), &"Ada".into(), &mut state)[..], [1]);
//! assert_eq!(Greeter.apply(&Context::new(LogId::new(1, 1)), &"Ada".into(), &mut state)[..], [2]);
//! ```
//!
//! # What is absent
//!
//! No async, no threads, no I/O, no clock, no randomness, no hash-dependent iteration order, no `unsafe`. Time and
//! seeds are arguments. `clippy.toml` and a test enforce this. So every decision can be unit-tested, fuzzed, and
//! reproduced from its inputs.
//!
//! # Formats
//!
//! Every disk and wire format is versioned, independent of openraft's structs, and documented in the module that owns
//! it ([`log`], [`snapshot`], [`store_file`], [`wire`], [`identity`]). A decoder returns an error, or a value that
//! satisfies the invariants of its type. It never panics, and allocates at most a small multiple of its input.

pub mod admission;
// `quorate::archive` exports what users need. The rest may change in any release; the formats do not.
#[doc(hidden)]
pub mod archive;
pub mod bootstrap;
// For our own crates: it may change in any release. The format does not.
#[doc(hidden)]
pub mod cluster_secret;
pub mod cluster_time;
pub mod config;
pub mod copied_disk;
pub mod disk;
pub mod exactly_once;
pub mod identity;
pub mod log;
pub mod membership;
pub mod predecessor;
pub mod process;
pub mod snapshot;
pub mod state_keys;
pub mod store_file;
pub mod store_index;
// For our own crates: it may change in any release.
#[doc(hidden)]
pub mod tuning;
pub mod typed;
pub mod wire;

mod classify;
mod compat;
mod crc;
mod digest;
mod format_version;
mod machine;
mod metered;
mod proto;
mod types;
mod value;

// Raft's types.
pub use types::{
    ClusterId, Command, Entry, FEATURE_LEVEL, LogId, Member, Membership, NodeId, Payload, Stamp, StoredMembership, Vote,
};

// The state machine interface.
pub use machine::{Authentication, Context, RevisionSkip, Revisions, StateMachine, StateMut, StateRef, fenced};
pub use value::{Layout, Value, ValueTail};

// Metering of reads.
pub use metered::{MeteredState, Work};

// Member status.
pub use classify::{MemberStatus, NodeStatus, Observation, classify};

// Divergence detection.
pub use digest::Digest;

// Decoding errors.
pub use format_version::newer_format;
pub use proto::DecodeError;
