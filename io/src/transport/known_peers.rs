//! Tracks the current process of each peer, and applies the rules of [`quorate_core::process`] to open connections.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_core::NodeId;
use quorate_core::copied_disk::{KnownProcess, copied};
use quorate_core::process::{Process, Promises};
use quorate_core::wire::{HandshakeError, RejectCode};

use crate::sync::lock;
use crate::tuning::node::PEERS;

/// What this process knows about its peers. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct KnownPeers(Arc<Mutex<BTreeMap<NodeId, PeerProcesses>>>);

struct PeerProcesses {
    known: KnownProcess,
    /// See [`KnownPeers::admit`].
    is_trusted: bool,
    /// Shared with every connection to or from the known process.
    presence: Arc<()>,
    /// The newest rejected process.
    rejected: Option<u64>,
    /// Another process with the same identity, which was running while the known one responded.
    duplicate: Option<u64>,
    /// Whether a liveness probe of the known process is in flight.
    is_probing: bool,
}

/// Held by a connection as long as it is open.
#[derive(Debug)]
pub(super) struct PresenceGuard(#[expect(dead_code, reason = "only its reference count matters")] Arc<()>);

impl KnownPeers {
    /// Records which votes and entries a peer has made durable.
    pub(crate) fn record_promise(&self, id: NodeId, promises: Promises) {
        if let Some(peer) = lock(&self.0).get_mut(&id) {
            peer.known.promises = peer.known.promises.with(promises);
        }
    }

    /// Whether a handshake with this peer has succeeded.
    pub(crate) fn is_known(&self, id: NodeId) -> bool {
        lock(&self.0).contains_key(&id)
    }

    /// Checks whether a process may act as a peer. Once the secret is enforced, a process without a credential is not
    /// trusted. It may have made up its identity, so it never displaces or shuts out a trusted one.
    ///
    /// # Errors
    /// The reason for the rejection. [`RejectCode::Busy`] means that the known process is connected and must be probed.
    pub(super) fn admit(
        &self,
        id: NodeId,
        process: &Process,
        is_trusted: bool,
    ) -> Result<PresenceGuard, HandshakeError> {
        if process.run == 0 {
            return Ok(PresenceGuard(Arc::default()));
        }
        let mut peers = lock(&self.0);
        if !peers.contains_key(&id) && PEERS.known_max.is_reached_by(peers.len()) {
            peers.retain(|_, peer| Arc::strong_count(&peer.presence) > 1 || peer.known.promises.term > 0);
        }
        if is_trusted && peers.get(&id).is_some_and(|peer| !peer.is_trusted) {
            peers.remove(&id);
        }
        let peer = peers.entry(id).or_insert_with(|| {
            let known = KnownProcess { process: *process, promises: Promises::default() };
            PeerProcesses {
                known,
                is_trusted,
                presence: Arc::default(),
                rejected: None,
                duplicate: None,
                is_probing: false,
            }
        });
        peer.admit(process, is_trusted).inspect_err(|error| {
            if error.is_stale_disk() && peer.rejected.replace(process.run) != Some(process.run) {
                tracing::error!(
                    node = %id,
                    refusal = %error,
                    "a process with the identity of this node is rejected: it runs on a copy of the node's disk, \
                     or on an older state of it"
                );
            }
        })
    }

    /// Whether the caller should probe the peer's known process; `false` if another task already does.
    pub(crate) fn start_probe(&self, id: NodeId) -> bool {
        lock(&self.0).get_mut(&id).is_some_and(|peer| !std::mem::replace(&mut peer.is_probing, true))
    }

    /// Records the result of the probe that a handshake from `other` caused.
    pub(crate) fn finish_probe(&self, id: NodeId, other: &Process, runs: bool) {
        if let Some(peer) = lock(&self.0).get_mut(&id) {
            peer.is_probing = false;
            peer.duplicate = runs.then_some(other.run).or(peer.duplicate);
        }
    }

    /// Forgets a removed member, whose id is never reused.
    pub(super) fn forget(&self, id: NodeId) {
        lock(&self.0).remove(&id);
    }
}

impl PeerProcesses {
    fn admit(&mut self, process: &Process, is_trusted: bool) -> Result<PresenceGuard, HandshakeError> {
        let is_other = process.run != self.known.process.run;
        if is_other && self.duplicate == Some(process.run) {
            return Err(copied(process.boot_epoch));
        }
        if is_other && Arc::strong_count(&self.presence) > 1 {
            let text = "another process of this node is still connected; checking whether it is alive";
            return Err(HandshakeError::new(RejectCode::Busy, text));
        }
        self.known.admit(process)?;
        if self.is_trusted && !is_trusted {
            return Ok(PresenceGuard(Arc::default()));
        }
        if is_other {
            self.presence = Arc::default();
        }
        // Also for the same process, which may have reopened its data directory.
        self.known.process = *process;
        Ok(PresenceGuard(self.presence.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(7);

    fn start(boot_epoch: u64, run: u64) -> Process {
        Process { boot_epoch, run, ..Process::default() }
    }

    fn code(admitted: Result<PresenceGuard, HandshakeError>) -> Option<RejectCode> {
        admitted.err().map(|error| error.code)
    }

    #[test]
    fn a_later_process_is_admitted_once_the_known_one_is_gone() {
        let known = KnownPeers::default();
        let first = known.admit(PEER, &start(1, 10), true).expect("no process is known");
        assert_eq!(code(known.admit(PEER, &start(2, 12), true)), Some(RejectCode::Busy));
        drop(first);
        let second = known.admit(PEER, &start(2, 12), true).expect("the first one is gone");
        assert_eq!(code(known.admit(PEER, &start(1, 10), true)), Some(RejectCode::Busy));
        assert_eq!(code(known.admit(PEER, &start(3, 13), true)), Some(RejectCode::Busy));
        assert!(known.start_probe(PEER) && !known.start_probe(PEER));
        known.finish_probe(PEER, &start(3, 13), true);
        assert_eq!(code(known.admit(PEER, &start(3, 13), true)), Some(RejectCode::Copied));
        drop(second);
        assert_eq!(
            code(known.admit(PEER, &start(3, 13), true)),
            Some(RejectCode::Copied),
            "the duplicate must restart"
        );
        assert_eq!(code(known.admit(PEER, &start(4, 14), true)), None);
    }

    /// Only a probe proves that two processes run, rather than that one disk was rolled back.
    #[test]
    fn duplicate_process_is_reported_only_after_a_successful_probe() {
        let known = KnownPeers::default();
        let first = known.admit(PEER, &start(2, 10), true).expect("no process is known");
        for (boot_epoch, run) in [(1, 11), (2, 12)] {
            let other = start(boot_epoch, run);
            assert_eq!(code(known.admit(PEER, &other, true)), Some(RejectCode::Busy));
            known.finish_probe(PEER, &other, true);
            assert_eq!(code(known.admit(PEER, &other, true)), Some(RejectCode::Copied));
        }
        drop(first);
        for (boot_epoch, run) in [(1, 13), (2, 14)] {
            assert_eq!(code(known.admit(PEER, &start(boot_epoch, run), true)), Some(RejectCode::StaleEpoch));
        }
    }

    #[test]
    fn promises_of_a_peer_are_remembered_across_its_restarts() {
        let known = KnownPeers::default();
        let acknowledged = Some((0, quorate_core::LogId::new(0, 5)));
        drop(known.admit(PEER, &start(1, 10), true).expect("no process is known"));
        known.record_promise(PEER, Promises { acknowledged, ..Promises::default() });
        assert_eq!(code(known.admit(PEER, &start(2, 11), true)), Some(RejectCode::RolledBack));
        assert_eq!(code(known.admit(PEER, &start(1, 10), true)), None, "the known process is still admitted");
        assert_eq!(code(known.admit(PEER, &start(0, 0), true)), None, "a process outside consensus is admitted");
    }

    #[test]
    fn an_untrusted_process_cannot_shut_out_a_member() {
        let known = KnownPeers::default();
        let _early = known.admit(PEER, &start(90, 5), false).expect("no process is known");
        drop(known.admit(PEER, &start(1, 10), true).expect("what a stranger said does not count"));
        let _late = known.admit(PEER, &start(99, 6), false).expect("it could be a later start");
        assert_eq!(code(known.admit(PEER, &start(2, 11), true)), None);
        assert_eq!(code(known.admit(PEER, &start(1, 7), false)), Some(RejectCode::StaleEpoch));
    }

    #[test]
    fn number_of_remembered_peers_is_bounded() {
        let known = KnownPeers::default();
        let held = known.admit(NodeId(0), &start(1, 1), true).expect("no process is known");
        for id in 1..5_000 {
            drop(known.admit(NodeId(id), &start(1, 1), true).expect("no process is known"));
        }
        assert!(lock(&known.0).len() <= PEERS.known_max.get() + 1);
        assert!(lock(&known.0).contains_key(&NodeId(0)));
        drop(held);
    }
}
