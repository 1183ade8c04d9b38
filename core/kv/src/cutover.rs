//! The cutover of a store that was migrated from etcd in place.
//!
//! ```text
//! 'm' "cutover"   empty; present until the cutover
//! 'm' "etcd"      the id of the migrated cluster u64 | etcd's id of that cluster u64 | etcd's last term u64 |
//!                 etcd's last index u64. The release 3feb572 wrote only the ids
//! ```
//!
//! Until the cutover the store has not changed since etcd stopped, so the members can go back to etcd's files. The
//! nodes propose no client's write, and no lease expires. The first write, or the first lease that is due, makes a
//! majority seal those files and then [complete](crate::KvCommand::CompleteCutover) the cutover.

use std::time::Duration;

use bytes::{Buf, Bytes};
use quorate_core::{LogId, StateMut, StateRef};

use crate::lease::expiry;

const PENDING: &[u8] = b"mcutover";
const ETCD_CLUSTER: &[u8] = b"metcd";

/// A cutover that is not complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cutover {
    /// The cluster time at which the first lease may expire.
    pub due: Option<Duration>,
}

impl Cutover {
    /// The pending cutover, if any.
    pub fn read(state: &(impl StateRef + ?Sized)) -> Option<Self> {
        state.get(PENDING).map(|_| Self { due: expiry::first_deadline(state) })
    }
}

/// The etcd cluster that a migrated cluster continues, as far as its clients can tell.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EtcdOrigin {
    /// etcd's id of the cluster.
    pub cluster_id: u64,
    /// The last entry of etcd's log; `None` if it was not recorded.
    pub last: Option<LogId>,
}

impl EtcdOrigin {
    /// `None` unless `cluster` itself was migrated. A restored or forced cluster continues nothing.
    pub fn read(state: &(impl StateRef + ?Sized), cluster: u64) -> Option<Self> {
        let mut row = state.get(ETCD_CLUSTER)?;
        let mut next = || row.try_get_u64_le().ok();
        if next()? != cluster {
            return None;
        }
        let cluster_id = next()?;
        let last = next().zip(next()).map(|(term, index)| LogId::new(term, index));
        Some(Self { cluster_id, last })
    }

    pub(crate) fn write(self, state: &mut dyn StateMut, cluster: u64) {
        let last = self.last.into_iter().flat_map(|last| [last.term, last.index]);
        let words = [cluster, self.cluster_id].into_iter().chain(last);
        state.put(Bytes::from_static(ETCD_CLUSTER), words.flat_map(u64::to_le_bytes).collect());
    }
}

/// The cluster id that etcd's clients see: etcd's, if this cluster was migrated from it in place.
pub fn public_cluster_id(state: &(impl StateRef + ?Sized), cluster: u64) -> u64 {
    EtcdOrigin::read(state, cluster).map_or(cluster, |origin| origin.cluster_id)
}

pub(crate) fn begin(state: &mut dyn StateMut) {
    state.put(Bytes::from_static(PENDING), Bytes::new());
    expiry::suspend(state);
}

pub(crate) fn complete(state: &mut dyn StateMut) {
    if state.get(PENDING).is_some() {
        state.delete(PENDING);
        expiry::resume(state);
    }
}
