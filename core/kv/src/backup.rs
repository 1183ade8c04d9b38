//! The record of the last backup. The node that sent the backup proposes it; the state machine only stores it.
//!
//! ```text
//! 'm' "backup"   a LastBackup, as protobuf
//! ```

use bytes::Bytes;
use prost::Message as _;
use quorate_core::{StateMut, StateRef};

pub(crate) const BACKUP: &[u8] = b"mbackup";

/// A backup that a node has sent completely.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LastBackup {
    /// The start time in Unix seconds, by that node's clock.
    #[prost(uint64, tag = "1")]
    pub time_s: u64,
    /// The backup contains all writes up to this revision.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// The name of that node.
    #[prost(string, tag = "3")]
    pub node: String,
}

impl LastBackup {
    /// `None` if no backup was recorded.
    pub fn read(state: &(impl StateRef + ?Sized)) -> Option<Self> {
        Self::decode(state.get(BACKUP)?).ok()
    }

    /// Stores the record, unless the stored one has a later revision. Times are not compared: a clock may be wrong.
    pub(crate) fn write(&self, state: &mut dyn StateMut) {
        if Self::read(state).is_none_or(|stored| stored.revision <= self.revision) {
            state.put(Bytes::from_static(BACKUP), self.encode_to_vec().into());
        }
    }
}
