//! The cutover of a store that was migrated from etcd in place.
//!
//! ```text
//! 'm' "cutover"   empty; present until the cutover
//! 'm' "etcd"      the id of the migrated cluster u64 | etcd's id of that cluster u64
//! ```
//!
//! Until the cutover the store has not changed since etcd stopped, so the members can go back to etcd's files. The
//! nodes propose no client's write, and no lease expires. The first write, or the first lease that is due, makes a
//! majority seal those files and then [complete](crate::KvCommand::CompleteCutover) the cutover.

use std::time::Duration;

use bytes::{Buf, Bytes};
use quorate_core::{StateMut, StateRef};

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

/// The cluster id that etcd's clients see: etcd's, if this cluster was migrated from it in place.
pub fn public_cluster_id(state: &(impl StateRef + ?Sized), cluster: u64) -> u64 {
    let migrated = |mut ids: Bytes| (ids.try_get_u64_le().ok()? == cluster).then(|| ids.try_get_u64_le().ok())?;
    state.get(ETCD_CLUSTER).and_then(migrated).unwrap_or(cluster)
}

pub(crate) fn begin(state: &mut dyn StateMut, cluster: u64, etcd_cluster: u64) {
    state.put(Bytes::from_static(PENDING), Bytes::new());
    state.put(Bytes::from_static(ETCD_CLUSTER), [cluster, etcd_cluster].map(u64::to_le_bytes).concat().into());
    expiry::suspend(state);
}

pub(crate) fn complete(state: &mut dyn StateMut) {
    if state.get(PENDING).is_some() {
        state.delete(PENDING);
        expiry::resume(state);
    }
}
