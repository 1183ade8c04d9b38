//! A description of each property, for a reader who has never seen it.

use quorate_check::cluster_time::{NEVER_BACK, NEVER_FAST};
use quorate_check::history::WELL_FORMED;
use quorate_check::log_order::FOLLOWS;
use quorate_check::raft::{
    APPLIED_STAYS, COMMITTED_IMMUTABLE, COMMITTED_ON_QUORUM, DURABLE_VOTE, ELECTION_SAFETY, LEADER_COMPLETENESS,
    LOG_MATCHING, MATCH_STAYS, MONOTONIC, SINGLE_VOTE, STATE_MACHINE_EQUALITY,
};
use quorate_check::revision_order::{
    DURABILITY, EXACTLY_ONCE, LOG_CONSECUTIVE, NO_PHANTOM, NOT_APPLIED_INVISIBLE, READ_STATE, REAL_TIME, REPLAY,
    UNIQUE_REVISIONS,
};

use crate::property::{
    ALIVE, ALL_WRITES_COMPLETE, APPLICATION_INVARIANT, APPLICATION_RECOVERS, APPLICATION_WAITS, ARCHIVE_CATCHES_UP,
    COPIES_ARE_REJECTED, CORE_LIVENESS, CORRUPTION_IS_DETECTED, DEADLINES_COME, DELETES_OLD_STORES,
    ELECTIONS_ARE_BOUNDED, FAILED_REMOVAL_INVISIBLE, HEALTH_MATCHES_PROGRESS, KEEPS_WHOLE_STORES, LIVENESS,
    MARK_FOLLOWS_LOG, NO_FORCED_SPLIT, NO_INTRUDERS, NO_PANIC, NO_SPONTANEOUS_STOP, ONE_IDENTITY, PRIORITY_IS_FOLLOWED,
    READINESS, REPAIRS_ITSELF, REPLICAS_AGREE, SERVES_WITH_A_QUORUM, SLOW_IS_NOT_DOWN, STEADY, STOPS_IN_TIME,
    STOPS_WHEN_DISK_FAILS, STORE_COUNTS_ITS_ROWS, WIPED_STAYS_OUT,
};

/// The description of a property.
#[derive(Clone, Copy, Debug)]
pub(super) struct PropertyDoc {
    /// As in [`Violation::property`](quorate_check::history::Violation).
    pub(super) name: &'static str,
    /// What the property requires.
    pub(super) demands: &'static str,
    /// What a violation means to a user, and where to look first.
    pub(super) broken: &'static str,
    /// The source of the property.
    pub(super) source: &'static str,
}

const REVISIONS: &str = "Every write that takes effect gives the store the next revision number, and every response \
    has its revision.";

/// The description of a property; a generic one if the property is not in the list.
pub(super) fn property(name: &'static str) -> PropertyDoc {
    let other = PropertyDoc {
        name,
        demands: "The name of the property says what it requires.",
        broken: "The explanation below is the checker's own. Look at what the nodes did just before the red line.",
        source: "the oracle that reported it: search for the property's name in the simulator's sources",
    };
    PROPERTIES.into_iter().find(|property| property.name == name).unwrap_or(other)
}

const PROPERTIES: [PropertyDoc; 57] = [
    PropertyDoc {
        name: APPLICATION_INVARIANT,
        demands: "Every condition that the application passes to `Process::ensure` holds.",
        broken: "Look at the application's log lines, and at what its process did after a pause, a partition or a \
                 write with an unknown outcome.",
        source: "the application's test",
    },
    PropertyDoc {
        name: APPLICATION_RECOVERS,
        demands: "After the faults have healed, `Application::verify` succeeds in every healthy process, and \
                  `Application::run` does not keep failing.",
        broken: "The application has missed a change, or has stopped working. Look at the log lines of the node that \
                 the explanation names.",
        source: "the application's test",
    },
    PropertyDoc {
        name: APPLICATION_WAITS,
        demands: "Every loop waits for a timer, or for a request that takes time.",
        broken: "A task would use a whole core. Look for a loop that repeats a call which returns at once, such as a \
                 retry without a delay, or a read from a watch that has ended.",
        source: "the simulator's watchdog",
    },
    PropertyDoc {
        name: REAL_TIME,
        demands: "An operation sees everything that was finished before it began. A read that begins after a write \
                  was acknowledged sees that write, or something newer.",
        broken: "A client got a stale response. Look at which node sent it, and whether another node already led a \
                 newer term. Possible causes: a leader that does not know yet that it was deposed, or a node that \
                 responds before it has applied what was committed.",
        source: "Herlihy & Wing 1990, “Linearizability: a correctness condition for concurrent objects”; Raft §8",
    },
    PropertyDoc {
        name: DURABILITY,
        demands: "An acknowledged write survives any crash.",
        broken: "An acknowledged write is lost. Look at the node that acknowledged it and at the disk syncs of a \
                 majority before that moment, then at power losses and leader changes after it.",
        source: "Raft §5.3, §5.4 (leader completeness): an entry on a quorum's disks is in every later leader's log",
    },
    PropertyDoc {
        name: UNIQUE_REVISIONS,
        demands: REVISIONS,
        broken: "Two different writes claim the same revision: two histories of the store existed at once, or one was \
                 lost and written again.",
        source: "the store's contract: one global revision, one write (as etcd's)",
    },
    PropertyDoc {
        name: READ_STATE,
        demands: "A read shows exactly the state of the store at the revision in its response.",
        broken: "The response matches no state that the store was ever in. Look at what the responding node had \
                 applied, and whether it had just installed a snapshot or restarted.",
        source: "the store's contract; Herlihy & Wing 1990",
    },
    PropertyDoc {
        name: REPLAY,
        demands: "A write's response follows from the state before it: replaying all writes in order gives the same \
                  responses.",
        broken: "A write was executed on the wrong state, or twice.",
        source: "state machine replication: Schneider 1990; Raft §2",
    },
    PropertyDoc {
        name: NO_PHANTOM,
        demands: "Every value that a client reads was written before, under that key.",
        broken: "A client read a value that no client had written under that key.",
        source: "Herlihy & Wing 1990",
    },
    PropertyDoc {
        name: NOT_APPLIED_INVISIBLE,
        demands: "“Not applied” is a guarantee: such a write never takes effect, so the client may safely retry.",
        broken: "A write that was reported as not applied took effect. A client that retried would have written twice.",
        source: "the server's contract for failed writes: not applied, or unknown",
    },
    PropertyDoc {
        name: EXACTLY_ONCE,
        demands: "A write takes effect at most once, and at the revision in its response.",
        broken: "A write took effect twice, or at a revision other than that in its response. Look for a retry inside \
                 the cluster, or an entry that was applied again.",
        source: "Raft §8 (duplicate commands)",
    },
    PropertyDoc {
        name: LOG_CONSECUTIVE,
        demands: "The revisions of the committed log are consecutive.",
        broken: "The state machine counted wrongly: one entry was applied twice or skipped. Look at what the replicas \
                 applied first.",
        source: "the store's contract; state machine replication: Schneider 1990",
    },
    PropertyDoc {
        name: WELL_FORMED,
        demands: "The recorded client history is well-formed.",
        broken: "This is the recorder's fault, not the store's: a bug in the simulator.",
        source: "the simulator itself",
    },
    PropertyDoc {
        name: ELECTION_SAFETY,
        demands: "At most one leader in a term.",
        broken: "Two nodes led the same term, so both could commit different entries. Look at nodes that voted \
                 twice, and whether their first vote was durable before a crash.",
        source: "Raft §5.2, figure 3",
    },
    PropertyDoc {
        name: LOG_MATCHING,
        demands: "Two logs that have an entry with the same index and term are the same up to there.",
        broken: "Two logs differ at an entry that has the same term and index in both: an entry was replaced.",
        source: "Raft §5.3, figure 3",
    },
    PropertyDoc {
        name: COMMITTED_IMMUTABLE,
        demands: "Every node applies the same command at an index, with the same result.",
        broken: "Two replicas applied different commands at one index, or the same command with different results: a \
                 committed entry was replaced, or the state machine is not deterministic.",
        source: "Raft §5.4.3 (state machine safety), figure 3",
    },
    PropertyDoc {
        name: MONOTONIC,
        demands: "Terms, commit and applied indexes of a process never go back, and a node votes once in a term.",
        broken: "A term or an index of a node went back although it had not restarted, or the node voted twice.",
        source: "Raft §5.1, §5.2, figure 2",
    },
    PropertyDoc {
        name: DURABLE_VOTE,
        demands: "A term and a vote are on the disk before any other node learns of them.",
        broken: "A node sent a vote that was not on its disk: after a crash it could vote again in that term.",
        source: "Raft §5.1, figure 2 (“updated on stable storage before responding to RPCs”)",
    },
    PropertyDoc {
        name: MATCH_STAYS,
        demands: "What a follower has acknowledged is on its disk. Only the leader of a newer term may remove it.",
        broken: "A leader counts on entries that a follower does not have: the follower acknowledged them before they \
                 were durable, and lost them in a crash. They may be committed on fewer disks than a majority.",
        source: "Raft §5.3, figure 2 (“matchIndex”)",
    },
    PropertyDoc {
        name: STATE_MACHINE_EQUALITY,
        demands: "Replicas that applied the same entries have the same state.",
        broken: "Two replicas differ: one applied something twice or not at all, or the state machine is not \
                 deterministic.",
        source: "state machine replication: Schneider 1990; Raft §2",
    },
    PropertyDoc {
        name: LIVENESS,
        demands: "Soon after all faults have ended, every node serves writes and reads, and all have applied the same \
                  log.",
        broken: "The cluster did not recover in time. Look at what happens after “everything heals”: which node leads, \
                 which request votes, which messages get no response, which node makes no progress.",
        source: "Raft §5.6 (timing and availability); the simulator's bound after healing",
    },
    PropertyDoc {
        name: NO_PANIC,
        demands: "No code panics, whatever happens.",
        broken: "A task panicked, and the run ended there. The explanation is the panic's message.",
        source: "the project's rule for library code",
    },
    PropertyDoc {
        name: NO_SPONTANEOUS_STOP,
        demands: "A node starts after any crash. It fails to start, or exits on its own, only because of a fault of \
                  its own disk.",
        broken: "A node did not start, or stopped, although its disk had no fault that allows this.",
        source: "the fault contract (README): any number of crashes at any instant",
    },
    PropertyDoc {
        name: STOPS_WHEN_DISK_FAILS,
        demands: "A node whose write or sync failed stops: after that it cannot know what is on its disk.",
        broken: "A node kept running after its disk had failed. It may acknowledge data that is not on the disk.",
        source: "Rebello et al., “Can Applications Recover from fsync Failures?”, ATC 2020",
    },
    PropertyDoc {
        name: WIPED_STAYS_OUT,
        demands: "A node that has lost its disk has forgotten its votes and its log. It stays out until it is added \
                  again, under another identity.",
        broken: "A node whose disk was wiped came back under its old identity, without its votes and log. It may vote \
                 twice, and entries that were on a quorum no longer are.",
        source: "openraft's FAQ on reusing a node id; Raft §5.1",
    },
    PropertyDoc {
        name: CORRUPTION_IS_DETECTED,
        demands: "Corruption of durable data is detected by a checksum and reported, and the data is never used.",
        broken: "A node started or kept running with corrupt data, as if the data were intact.",
        source: "Alagappan et al., “Protocol-Aware Recovery for Consensus-Based Storage”, FAST 2018; the fault \
                 contract",
    },
    PropertyDoc {
        name: LEADER_COMPLETENESS,
        demands: "What was committed in a term is in the log of every leader of a later term.",
        broken: "A leader was elected that lacks a committed entry, and will overwrite it. Look at the nodes that \
                 voted for it and at their disks. Possible causes: a vote for a log that is behind, or an entry that \
                 was acknowledged before it was durable.",
        source: "Raft §5.4, figure 3",
    },
    PropertyDoc {
        name: COMMITTED_ON_QUORUM,
        demands: "An entry that any node reports as committed is durable on the disks of a majority.",
        broken: "Too few disks have a committed entry: the next power loss may lose it. Look at the node that lacks \
                 it, at its disk syncs, and at what it acknowledged.",
        source: "Raft §5.3: an entry is committed once it is on a majority; Pillai et al., OSDI 2014, for what a disk \
                 has",
    },
    PropertyDoc {
        name: SINGLE_VOTE,
        demands: "A node votes for at most one candidate in a term, however often it restarts.",
        broken: "A node has voted twice in one term: two leaders of that term are possible. Look at its power losses \
                 and at the sync of its first vote.",
        source: "Raft §5.2",
    },
    PropertyDoc {
        name: APPLIED_STAYS,
        demands: "Every entry that a node has applied is still applied when the run ends.",
        broken: "A node's state is older than what the node had shown before. Look at its restarts, rebuilt stores and \
                 installed snapshots.",
        source: "Raft §5.4.3 (state machine safety)",
    },
    PropertyDoc {
        name: FOLLOWS,
        demands: "Every response of the state machine follows from the commands before it in the log.",
        broken: "A replica executed a command on a state other than the one that the preceding log produces.",
        source: "state machine replication: Schneider 1990",
    },
    PropertyDoc {
        name: KEEPS_WHOLE_STORES,
        demands: "A node discards and rebuilds its store only if the store is corrupt.",
        broken: "A node discarded a store that no fault had corrupted. Either data that it reported as durable was \
                 not, or the node cannot read what it wrote.",
        source: "the storage contract in the README's table of faults",
    },
    PropertyDoc {
        name: REPAIRS_ITSELF,
        demands: "After the faults have healed, one pass of the scrubber leaves a running voter with an intact log, \
                  and without a corrupt value that has a good copy.",
        broken: "The corruption is still on the disk. Look at whether the scrubber has found it, whether a peer has \
                 sent its copy, and whether a rewrite or a purge has followed.",
        source: "the manual's table of faults",
    },
    PropertyDoc {
        name: MARK_FOLLOWS_LOG,
        demands: "After the faults have healed, the durable mark of a running node reaches the batches that were \
                  durable when they healed.",
        broken: "If the node lost those batches, it would start without them. Look at whether its mark is written \
                 and synced, and whether a full disk or an error has ended the updates.",
        source: "the manual's table of faults",
    },
    PropertyDoc {
        name: ARCHIVE_CATCHES_UP,
        demands: "After the faults have healed, the leader uploads a base if it needs one, and all applied entries.",
        broken: "A disaster now would lose old writes. Look at the error that the leader reports, and at whether it \
                 still has the entries and the marks after the end of the archive.",
        source: "the manual's page on continuous backup",
    },
    PropertyDoc {
        name: ONE_IDENTITY,
        demands: "A node that lost its data comes back under an id that no node had before. A node keeps its id as \
                  long as it keeps its data.",
        broken: "Votes and acknowledgements of the lost node count for one that does not remember them: two majorities \
                 may have no member in common. Look at where the id was made.",
        source: "Raft §5.1, §6; openraft's FAQ on reusing a node id",
    },
    PropertyDoc {
        name: CORE_LIVENESS,
        demands: "A quorum whose nodes and links have no faults serves in bounded time, whatever the faults of the \
                  others.",
        broken: "The healthy quorum does not serve. The other nodes' faults are in the list. Look at which node \
                 keeps the quorum from electing a leader, or at what it waits for.",
        source: "TigerBeetle's VOPR (liveness mode); Ongaro 2014, §9.6 (pre-vote), §6.2 (a leader without a quorum \
                 steps down)",
    },
    PropertyDoc {
        name: STEADY,
        demands: "When everything has healed, leadership is stable at any latency between the nodes.",
        broken: "The cluster elects leader after leader, and each election keeps clients waiting. Look at the last \
                 message that the followers got before they requested votes, and when the leader considers a response \
                 lost.",
        source: "Raft §5.6: broadcast time ≪ election timeout; the simulator's bound after healing",
    },
    PropertyDoc {
        name: DEADLINES_COME,
        demands: "The cluster calls a state machine soon after its deadline, even without client requests.",
        broken: "A lock or a lease whose holder is gone never expires. Look at whether the leader knows the deadline, \
                 and at its clock.",
        source: "the module core/src/cluster_time.rs",
    },
    PropertyDoc {
        name: NEVER_FAST,
        demands: "Between two writes the cluster time advances by no more than the real time, allowing for clocks that \
                  are up to 5% fast.",
        broken: "A lease expires while its holder relies on it. Look at which leader proposed the two writes, at how \
                 long it had led, and at clocks that stepped forward.",
        source: "the module core/src/cluster_time.rs; etcd issues 13294, 15247 and 17132",
    },
    PropertyDoc {
        name: NEVER_BACK,
        demands: "The cluster time at a command is never earlier than at a command before it.",
        broken: "Something that had expired is valid again. Look at what a new leader, a snapshot or a restart did to \
                 the time.",
        source: "the module core/src/cluster_time.rs",
    },
    PropertyDoc {
        name: ALL_WRITES_COMPLETE,
        demands: "With only graceful restarts and leadership transfers, every write gets a definite response: done, or \
                  not applied.",
        broken: "A client does not know whether its write took effect, although no process was killed and no message \
                 was lost. Look at the node that got the write, at the leader to which it was forwarded, and at which \
                 of them stopped or transferred the leadership meanwhile.",
        source: "the operations guide on upgrades; Ongaro 2014, §3.10 (leadership transfer)",
    },
    PropertyDoc {
        name: SERVES_WITH_A_QUORUM,
        demands: "Any quorum bootstraps its cluster and serves every request, whichever nodes are missing.",
        broken: "Requests were rejected although a quorum was available. Look at what the nodes wait for: the missing \
                 node, or a leader.",
        source: "the operations guide on bootstrap; Raft §2 (available while a majority works)",
    },
    PropertyDoc {
        name: DELETES_OLD_STORES,
        demands: "When a node has installed a snapshot, it deletes its previous store. It may keep a part of another \
                  one for a while.",
        broken: "Each snapshot leaks a whole state on disk, until the node is restarted or the disk is full. Look at \
                 what still holds the old file.",
        source: "the module io/src/store/writer.rs",
    },
    PropertyDoc {
        name: STORE_COUNTS_ITS_ROWS,
        demands: "A store's key count for a range, and its count of live bytes for each value file, match its rows.",
        broken: "A list reports a wrong count, or a value file is removed too early or never. Look at the last commit, \
                 install or rewrite.",
        source: "the modules io/src/store/counts.rs and transaction.rs",
    },
    PropertyDoc {
        name: STOPS_IN_TIME,
        demands: "On a stop request a node finishes the requests in flight, transfers its leadership, and exits within \
                  seconds, even if all nodes stop at once.",
        broken: "The node would be killed by its service manager. Look at what its stop waits for: a leadership \
                 transfer that no peer accepts, or a request.",
        source: "the operations guide on upgrades; Kubernetes gives a pod 30 s",
    },
    PropertyDoc {
        name: FAILED_REMOVAL_INVISIBLE,
        demands: "A member whose removal returned \"not applied\" stays a member.",
        broken: "An operator who gets \"not applied\" removes another member, and later both are gone. Look at the \
                 request: it may have been abandoned while it could still take effect.",
        source: "the errors of membership changes in the module io/src/node/members/mod.rs",
    },
    PropertyDoc {
        name: ALIVE,
        demands: "A running node passes its liveness probe, even while no leader reaches it.",
        broken: "A service manager restarts the node repeatedly, which does not help and costs the cluster a member. \
                 Look at what the node mistook for its own fault.",
        source: "the README on /livez",
    },
    PropertyDoc {
        name: SLOW_IS_NOT_DOWN,
        demands: "While a quorum can sync within 1.5 s and exchange messages within 600 ms, writes and reads succeed \
                  and the cluster time advances, also after the leader is lost.",
        broken: "The cluster is down although it could be slow. Look for a timeout that expires before the response \
                 can arrive, and for an election that begins before the last one can end.",
        source: "TigerBeetle's VOPR (liveness mode); Huang et al. 2017, “Gray Failure”",
    },
    PropertyDoc {
        name: ELECTIONS_ARE_BOUNDED,
        demands: "While the conditions do not change, the term rises only a few times.",
        broken: "Leadership keeps changing. Look at why each campaign or transfer begins.",
        source: "Raft §5.6 (timing and availability)",
    },
    PropertyDoc {
        name: HEALTH_MATCHES_PROGRESS,
        demands: "A cluster that cannot commit is down and not ready, and one that serves is neither. The report \
                  names a slow or hung disk, calls no needed member safe to stop, and advises removing no working one.",
        broken: "An operator would be misled. Compare the report in the explanation with the conditions.",
        source: "the manual on health states",
    },
    PropertyDoc {
        name: PRIORITY_IS_FOLLOWED,
        demands: "A healthy member with the highest priority becomes the leader. After an operator's transfer, the \
                  chosen member stays the leader for a while.",
        broken: "Look at what the leader knows about the preferred member, and at its back-off.",
        source: "the manual on leader priority",
    },
    PropertyDoc {
        name: READINESS,
        demands: "A node reports that it is ready only while a leader reaches it, or while it leads and a quorum \
                  responds.",
        broken: "Clients are sent to a node that cannot serve them, and whose state grows stale. Look at what the node \
                 mistook for contact with its leader.",
        source: "the README on /readyz",
    },
    PropertyDoc {
        name: COPIES_ARE_REJECTED,
        demands: "A node that starts with an old snapshot of its disk, or one of two that have copies of the same \
                  disk, is rejected by the peers that have seen its newer state, and stops.",
        broken: "A node takes part without the data that it acknowledged, or two nodes take part under one id: two \
                 majorities may have no member in common. Look at what its peers knew of it when it connected, and at \
                 what it reported.",
        source: "the storage contract in the README's table of faults; Raft §5.1, figure 2 (persistent state)",
    },
    PropertyDoc {
        name: NO_FORCED_SPLIT,
        demands: "With --force-new-cluster a node forms a new cluster only if a majority of its cluster is gone.",
        broken: "There are two clusters with members of the first one, and both serve. Look at which nodes the node \
                 had contacted before it left the old cluster.",
        source: "the README on a majority that is lost permanently; etcd issue 8169",
    },
    PropertyDoc {
        name: NO_INTRUDERS,
        demands: "The only members of a cluster are its initial members, those that an operator adds, and those that \
                  have no cluster and join with the right token.",
        broken: "A node of another cluster votes here, and the quorum may be lost when it leaves. Look at which node \
                 admitted it, and at the token and initial cluster list that it presented.",
        source: "the README on initial cluster and tokens",
    },
    PropertyDoc {
        name: REPLICAS_AGREE,
        demands: "Nodes compare what they have applied, and none finds a difference.",
        broken: "Two replicas have applied the same commands and have different states. Either `apply` depends on more \
                 than command and state, or state was lost or a snapshot was installed wrongly. Look at what only \
                 these two nodes did last: a snapshot, a restart.",
        source: "Lamport 1984, “Using Time Instead of Timeout”: replicas are deterministic state machines",
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_known_property_is_described_once() {
        let mut names: Vec<_> = PROPERTIES.iter().map(|property| property.name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), PROPERTIES.len());
        assert_eq!(property(CORRUPTION_IS_DETECTED).name, CORRUPTION_IS_DETECTED);
        assert_eq!(property("of somebody else").name, "of somebody else");
    }
}
