//! What is demanded of every run, whatever the state machine does: the names of the properties that a
//! [`Violation`](quorate_check::history::Violation) reports.
//!
//! The safety properties of Raft are in [`quorate_check::raft`]. What clients may rely on is in the other modules there.

/// Nothing panics, whatever happens.
pub const NO_PANIC: &str = "no panic";

/// A node that recovered from any crash must start, and run until it is stopped.
pub const NO_SPONTANEOUS_STOP: &str =
    "a node starts after any crash, and refuses or stops by itself only for a fault of its own disk";

/// After healing, every node serves and catches up in bounded time.
pub const LIVENESS: &str = "liveness after healing";

/// A whole quorum serves in bounded time, whatever is wrong with the others.
pub const CORE_LIVENESS: &str = "liveness of a core";

/// Replicas compare what they have applied. An operator has to replace one of two that differ.
pub const REPLICAS_AGREE: &str = "no node finds that another has a different state";

/// Elections disturb clients, so there is none without a reason.
pub const STEADY: &str = "a leader stays while nothing is wrong";

/// An orderly stop finishes what is under way, and a hand-over answers what the old leader had taken.
pub const ALL_WRITES_COMPLETE: &str = "while nothing goes wrong, every write is answered";

/// Nodes that are missing or down are nobody's business as long as the others are a quorum.
pub const SERVES_WITH_A_QUORUM: &str = "a quorum that is there serves";

/// As for writes: an operator who is told that nothing was done may remove another member instead.
pub const FAILED_REMOVAL_INVISIBLE: &str = "a change of members that was not applied is not visible";

/// A node that gets many snapshots must not fill its disk with the states before them.
pub const DELETES_OLD_STORES: &str = "a node deletes the store that it replaced";
/// Both are recomputed from the rows: the counts during a run, and all of it at the end.
pub const STORE_COUNTS_ITS_ROWS: &str = "a store's counts and live bytes match its rows";

/// A follower that is slow, or gone, must not fill the disks of the others.
pub const LOGS_ARE_CUT: &str = "a log that is too long is cut, whoever needs its entries";

/// A service manager kills what does not stop in time, and that is no orderly stop.
pub const STOPS_IN_TIME: &str = "while nothing goes wrong, a node stops in time";

/// What has a time limit ends when its time is over: nobody else has to ask for it.
pub const DEADLINES_COME: &str = "a state machine is called soon after its deadline";

/// A service manager restarts what is not alive, and that helps no node that only waits for the others.
pub const ALIVE: &str = "a node that works is alive";

/// What a node answers to probes is true: a node that serves is ready, and a node that no leader reaches is not.
pub const READINESS: &str = "a node is ready while it is led";

/// After a write or a sync failed, the data cannot be trusted any more (Rebello et al., "Can Applications Recover from fsync
/// Failures?", ATC 2020).
pub const STOPS_WHEN_DISK_FAILS: &str = "a node whose write or sync failed stops";

/// Data that was durable is never lost silently: what is damaged is found before it is used.
pub const CORRUPTION_IS_DETECTED: &str = "damage to durable data is found, named, and not used";

/// A store is whole after any crash: a node builds its store again only if it was damaged.
pub const KEEPS_WHOLE_STORES: &str = "a node gives up its store only when it is damaged";

/// Snapshots of disks get old and copies of disks run, and no acknowledged write is lost because of that.
pub const COPIES_ARE_REJECTED: &str = "a node whose disk was restored or copied is refused, and stops";

/// Votes and log are promises of an identity (Raft §5.1, §6). Two nodes with one identity, or a node that comes back without its
/// promises, can make a second majority.
pub const ONE_IDENTITY: &str = "a node id is of one node, permanently";

/// A node that lost its data has forgotten its votes and its log (openraft's FAQ on reusing a node id; Raft §5.1): it
/// takes part under a new id, and only once a membership of the others names it.
pub const WIPED_STAYS_OUT: &str = "a node that lost what it kept stays out until a membership names it";

/// The members are those on the list of the initial cluster, those that operators add, and those that ask with the right token.
pub const NO_INTRUDERS: &str = "nobody becomes a member whom nobody has ordered";

/// A survivor leaves its cluster and makes one of its own only if an operator asks for it and a majority of the old one has been
/// unreachable for about 10 s.
pub const NO_FORCED_SPLIT: &str = "no node goes on alone while a majority of its cluster is there";

/// All later commands wait for the one that is being applied.
pub const COMMAND_IS_BOUNDED: &str = "a command stays within its work limit";

/// Heartbeats and votes wait for every task on that thread.
pub const CONSENSUS_POLL_IS_BOUNDED: &str = "a poll on the consensus thread stays within its work limit";

/// The requests of other clients wait for every task on the host runtime.
pub const HOST_POLL_IS_BOUNDED: &str = "a poll on the host runtime stays within its work limit";

/// Otherwise a few requests exhaust the memory of a node with a large state.
pub const REQUEST_MEMORY_IS_BOUNDED: &str = "a request stays within its memory limit";
