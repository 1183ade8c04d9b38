//! When the last backup was made. The machine only keeps the note: the node that has sent a backup proposes it.
//!
//! ```text
//! 'm' "backup"   a [`LastBackup`], as protobuf
//! ```

use bytes::Bytes;
use prost::Message as _;
use quorate_core::{StateMut, StateRef};

const BACKUP: &[u8] = b"mbackup";

/// A backup that a node has sent completely.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LastBackup {
    /// When it began, in seconds since 1970, by the clock of that node.
    #[prost(uint64, tag = "1")]
    pub time_s: u64,
    /// It has all writes up to this revision.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// The name of that node.
    #[prost(string, tag = "3")]
    pub node: String,
}

impl LastBackup {
    /// `None` if no backup was noted.
    pub fn read(state: &(impl StateRef + ?Sized)) -> Option<Self> {
        Self::decode(state.get(BACKUP)?).ok()
    }

    /// Stores it, unless the backup that is noted has more. Times do not decide: a clock may be wrong.
    pub(crate) fn write(&self, state: &mut dyn StateMut) {
        if Self::read(state).is_none_or(|stored| stored.revision <= self.revision) {
            state.put(Bytes::from_static(BACKUP), self.encode_to_vec().into());
        }
    }
}
