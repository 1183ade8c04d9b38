//! The adapter to openraft: implements the traits that it requires, and wraps the calls that a node makes.
//!
//! ```text
//!   a node   ──► consensus      leader, membership, proposals, read indexes
//!   its peers ─► peer_requests  votes, entries, snapshots
//!   openraft ──► log_store      the WAL: entries and the vote, with group commit
//!            ──► state_machine  applies entries to the store, builds and installs snapshots
//!            ──► network        RPCs to peers, over the transport
//!            ◄── config         its settings, with a reason for each changed default
//!            ◄── streams        which log entries followers still need
//!                types          conversions between its types and ours
//! ```

pub mod config;
pub(crate) mod consensus;
pub mod log_store;
pub(crate) mod network;
mod peer_requests;
pub mod state_machine;
pub(crate) mod streams;
pub mod types;
