//! The pure half of Quorate: everything about a replicated state machine that can be decided without a clock, a
//! thread, a file, a socket or a random number.
//!
//! openraft does consensus itself. What every user of openraft has to get right around it is here, as functions from values
//! to values: which bytes an entry becomes, in which order they reach the disk, what a directory found after a crash
//! means, what peers say to each other, what a command does to the state. The half that performs these decisions is
//! `quorate`; it performs them on tokio, files and TCP in production, and on simulated ones in the simulator.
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
//! A machine is one function of a command and the state, and any map of byte strings can be the state. So a machine is
//! tested without a cluster:
//!
//! ```
//! use std::collections::BTreeMap;
//!
//! use bytes::Bytes;
//! use quorate_core::{Context, LogId, StateMachine, StateMut};
//!
//! /// Every command is a name to greet; the answer is how often that has been done.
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
//! No async, no thread, no I/O, no clock, no randomness, no iteration order that depends on hashing, no `unsafe`. Time and
//! seeds are arguments. `clippy.toml` and a test enforce this. So every decision here can be tested by a call, fuzzed, and
//! repeated from its inputs.
//!
//! # Formats
//!
//! Everything durable and everything on the wire is drawn as byte boxes in the module that owns it ([`log`],
//! [`snapshot`], [`store_file`], [`wire`], [`identity`]), has a version, and does not depend on openraft's
//! structs. A decoder returns an error, or a value that keeps every promise of its type. Whatever the bytes, it does not panic,
//! and it allocates at most a small multiple of their length.

pub mod admission;
pub mod bootstrap;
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

// The words of Raft.
pub use types::{
    ClusterId, Command, Entry, FEATURE_LEVEL, LogId, Member, Membership, NodeId, Payload, Stamp, StoredMembership, Vote,
};

// What a user implements, and what `apply` is given.
pub use machine::{Context, StateMachine, StateMut, StateRef, fenced};
pub use value::{Layout, Value, ValueTail};

// What reading a state costs.
pub use metered::{MeteredState, Work};

// What a node says about every member.
pub use classify::{MemberStatus, NodeStatus, Observation, classify};

// To compare what replicas did.
pub use digest::Digest;

// The errors of decoders.
pub use format_version::newer_format;
pub use proto::DecodeError;
