//! `--force-new-cluster`: the majority is lost permanently, and a surviving node continues as a cluster of one.
//!
//! The node keeps its id, state and log, including uncommitted entries: they were proposed, so either outcome is legal.
//! Writes that only the lost members acknowledged are gone. The new cluster has a new id, so the handshake rejects
//! members of the old one: they must join again.
//!
//! ```text
//!   bootstrapped or admitted
//!        │ a start with the flag
//!        ▼
//!   record: forced, in progress ◄───────────────────────────┐
//!        │ any start continues from here: the log gets      │ a start with the flag
//!        ▼ a vote and a membership of this node alone       │
//!   record: forced, done ──── a start without the flag ────► record: armed again
//! ```
//!
//! The record is replaced atomically, so a crash leaves either a node of the old cluster or a node that completes the
//! change at its next start, with or without the flag. The flag takes effect *once*: while every start has it, nothing
//! more happens, even after other nodes have joined. A start without the flag arms it again.

use prost::Message;

use super::BootstrapRecord;
use crate::types::{ClusterId, NodeId};

/// The additional fields in the record of a forced cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct ForcedProto {
    /// The cluster that the node belonged to.
    #[prost(uint64, tag = "1")]
    from: u64,
    /// Random, so that forced clusters have distinct ids even if they come from copies of one disk.
    #[prost(uint64, tag = "2")]
    nonce: u64,
}

/// The progress of forcing a new cluster. Not part of the cluster id's hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
enum ForceStage {
    /// The cluster was not forced, or may be forced again.
    Armed = 0,
    /// The log may still be that of the old cluster.
    InProgress = 1,
    /// Done, and every start since had the flag.
    Done = 2,
}

/// What a starting node must do about `--force-new-cluster`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Forcing {
    /// Nothing.
    No,
    /// Nothing: an earlier start forced the cluster, and every start since had the flag.
    DoneBefore,
    /// The flag is set, but this node belongs to no cluster.
    NoCluster,
    /// Persist a [`BootstrapRecord::forced`], then continue as with [`Forcing::Finish`].
    Begin,
    /// Make this record's node the only member in the log, then persist [`BootstrapRecord::done`].
    Finish(BootstrapRecord),
    /// Persist this record, which arms the flag again.
    Arm(BootstrapRecord),
}

/// Decides what a starting node must do. `cluster` is the cluster that the node belongs to.
pub fn forcing(has_flag: bool, record: Option<&BootstrapRecord>, cluster: ClusterId) -> Forcing {
    match (record.map(|record| (record, record.stage())), has_flag) {
        (Some((record, ForceStage::InProgress)), _) => Forcing::Finish(record.clone()),
        (_, true) if cluster == ClusterId::NONE => Forcing::NoCluster,
        (Some((_, ForceStage::Done)), true) => Forcing::DoneBefore,
        (_, true) => Forcing::Begin,
        (Some((record, ForceStage::Done)), false) => Forcing::Arm(record.with_stage(ForceStage::Armed)),
        (_, false) => Forcing::No,
    }
}

impl BootstrapRecord {
    /// The record of a single-node cluster that continues from the node's data of the cluster `from`. The log does not
    /// reflect the change yet. `nonce` is random.
    pub fn forced(
        from: ClusterId,
        nonce: u64,
        token: &str,
        name: &str,
        node_id: NodeId,
        peer_addrs: &[String],
    ) -> Self {
        let forced = Some(ForcedProto { from: from.0, nonce });
        Self { forced, step: ForceStage::InProgress as u32, ..Self::single_node(token, name, node_id, peer_addrs) }
    }

    /// The node's previous cluster, if this cluster was forced.
    pub fn forced_from(&self) -> Option<ClusterId> {
        self.forced.as_ref().map(|forced| ClusterId(forced.from))
    }

    /// The same record, once the log has this node as its only member.
    pub fn done(&self) -> Self {
        self.with_stage(ForceStage::Done)
    }

    fn stage(&self) -> ForceStage {
        let steps = [ForceStage::InProgress, ForceStage::Done];
        steps.into_iter().find(|step| *step as u32 == self.step).unwrap_or(ForceStage::Armed)
    }

    fn with_stage(&self, step: ForceStage) -> Self {
        Self { step: step as u32, ..self.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn single_node() -> BootstrapRecord {
        BootstrapRecord::single_node("t", "a", NodeId(7), &["a:2380".to_owned()])
    }

    fn forced(from: &BootstrapRecord, nonce: u64) -> BootstrapRecord {
        BootstrapRecord::forced(from.cluster_id(), nonce, "t", "a", NodeId(7), &["a:2380".to_owned()])
    }

    #[test]
    fn forcing_decides_every_combination_of_flag_and_record() {
        let old = single_node();
        let cluster = single_node().cluster_id();
        let started = forced(&old, 1);
        let done = started.done();
        let new = started.cluster_id();
        let armed = match forcing(false, Some(&done), new) {
            Forcing::Arm(record) => record,
            other => panic!("{other:?}"),
        };
        for (has_flag, record, cluster, expected) in [
            (false, None, ClusterId::NONE, Forcing::No),
            (true, None, ClusterId::NONE, Forcing::NoCluster),
            // Admitted to a cluster.
            (true, None, cluster, Forcing::Begin),
            (false, None, cluster, Forcing::No),
            (true, Some(&old), cluster, Forcing::Begin),
            (false, Some(&old), cluster, Forcing::No),
            (true, Some(&started), new, Forcing::Finish(started.clone())),
            (false, Some(&started), new, Forcing::Finish(started.clone())),
            (true, Some(&done), new, Forcing::DoneBefore),
            (true, Some(&armed), new, Forcing::Begin),
            (false, Some(&armed), new, Forcing::No),
        ] {
            assert_eq!(forcing(has_flag, record, cluster), expected, "{has_flag} {record:?}");
        }
        // An accepted record that is not bootstrapped does not count as a cluster.
        let accepted = BootstrapRecord { bootstrapped: false, ..old };
        assert_eq!(forcing(true, Some(&accepted), ClusterId::NONE), Forcing::NoCluster);
    }

    #[test]
    fn forced_cluster_has_a_new_stable_id_and_its_file_round_trips() {
        let old = single_node();
        let started = forced(&old, 1);
        let again = forced(&started, 1);
        let copy = forced(&old, 2);
        let ids = [&old, &started, &again, &copy].map(BootstrapRecord::cluster_id);
        assert!((1..4).all(|at| !ids[..at].contains(&ids[at])), "{ids:?}");
        assert_eq!(started.forced_from(), Some(ids[0]));
        assert_eq!(old.forced_from(), None);
        let done = started.done();
        assert_eq!(done.cluster_id(), started.cluster_id());
        assert_eq!(started.membership(), old.membership());
        for record in [started, done] {
            assert_eq!(BootstrapRecord::from_file(&record.to_file()), Ok(record));
        }
    }
}
