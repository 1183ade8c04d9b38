//! openraft's side of a node: implements the traits that openraft requires, and asks it for what a node needs.
//!
//! ```text
//!   a node   ──► consensus      who leads, the members, proposals, read indexes
//!   its peers ─► peer_requests  votes, entries, snapshots
//!   openraft ──► log_store      entries and the vote, in flush batches
//!            ──► state_machine  applies entries to the store, makes and installs snapshots
//!            ──► network        to the peers, over the transport
//!            ◄── config         its settings, with a reason for each departure from a default
//!            ◄── streams        what followers need of the log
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
