//! The cluster id, the Raft term and the Raft index that etcd's clients see.
//!
//! A migrated cluster keeps etcd's id, but starts a new log. Clients such as Patroni reject a node whose term is lower
//! than one that they have seen under that id. So the node adds etcd's last term and index to its own. Until the
//! cutover it reports etcd's alone, because a rollback continues from there.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_core::LogId;
use quorate_kv::{EtcdOrigin, V7_COMPACTION_PACE};

use crate::service::Service;

/// The release 3feb572 did not record the end of etcd's log. No etcd cluster gets this far.
const UNRECORDED_TERM: u64 = 1_000_000_000;
const UNRECORDED_INDEX: u64 = 1_000_000_000_000;

/// What a node has read of its cluster's [origin](EtcdOrigin). All numbers are 0 if there is none.
#[derive(Default)]
pub(crate) struct PublicPosition {
    cluster_id: AtomicU64,
    etcd_term: AtomicU64,
    etcd_index: AtomicU64,
    /// Whether no later state can change them.
    is_final: AtomicBool,
}

impl PublicPosition {
    /// `machine_version` is that of the state which has this origin.
    pub(super) fn observe(&self, origin: Option<EtcdOrigin>, machine_version: u32) {
        if let Some(origin) = origin {
            self.cluster_id.store(origin.cluster_id, Ordering::Release);
            // While a member still runs that release, a client that moves to it would see the term fall.
            let unrecorded = LogId::new(UNRECORDED_TERM, UNRECORDED_INDEX);
            let Some(last) = origin.last.or((machine_version >= V7_COMPACTION_PACE).then_some(unrecorded)) else {
                return;
            };
            self.etcd_index.store(last.index, Ordering::Release);
            self.etcd_term.store(last.term, Ordering::Release);
        }
        self.is_final.store(true, Ordering::Release);
    }

    pub(super) fn is_final(&self) -> bool {
        self.is_final.load(Ordering::Acquire)
    }
}

impl Service {
    /// The id of the cluster in etcd's API.
    pub(crate) fn public_cluster_id(&self) -> u64 {
        match self.cutover.position.cluster_id.load(Ordering::Acquire) {
            0 => self.node.cluster_id().0,
            id => id,
        }
    }

    /// A term of this cluster in etcd's API.
    pub(crate) fn public_term(&self, term: u64) -> u64 {
        self.after_etcd(&self.cutover.position.etcd_term, term)
    }

    /// An index of this cluster's log in etcd's API.
    pub(crate) fn public_index(&self, index: u64) -> u64 {
        self.after_etcd(&self.cutover.position.etcd_index, index)
    }

    fn after_etcd(&self, etcds: &AtomicU64, own: u64) -> u64 {
        match etcds.load(Ordering::Acquire) {
            0 => own,
            etcds if self.is_cut_over() => etcds.saturating_add(own),
            etcds => etcds,
        }
    }
}
