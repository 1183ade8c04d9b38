//! The properties that every run must satisfy, whatever its state machine: the names that a
//! [`Violation`](quorate_check::history::Violation) reports.
//!
//! Raft's safety properties are in [`quorate_check::raft`]. The guarantees to clients are in the other modules there.

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::property::*;

/// Nothing panics, whatever happens.
pub const NO_PANIC: &str = "no panic";

/// A node that recovered from any crash must start, and run until it is stopped.
pub const NO_SPONTANEOUS_STOP: &str = "a node recovers from any crash, and exits only on a fault of its own disk";

/// After healing, every node serves and catches up in bounded time.
pub const LIVENESS: &str = "liveness after healing";

/// A healthy quorum serves in bounded time, whatever the faults of the other nodes.
pub const CORE_LIVENESS: &str = "liveness of a healthy quorum";

/// A quorum that is connected serves in bounded time, however long its disks and links stay slow.
pub const SLOW_IS_NOT_DOWN: &str = "a slow quorum serves";

/// Each election interrupts clients, and on slow disks for seconds.
pub const ELECTIONS_ARE_BOUNDED: &str = "persistent conditions cause few elections";

/// Operators and orchestrators act on a health report: they stop, restart or remove what it tells them to.
pub const HEALTH_MATCHES_PROGRESS: &str = "health says whether a write can commit, and why not";

/// Leadership goes to a healthy member with the highest priority, unless an operator has just moved it elsewhere.
pub const PRIORITY_IS_FOLLOWED: &str = "leadership follows priorities and operators";

/// Replicas compare their applied states. An operator must replace one of two that differ.
pub const REPLICAS_AGREE: &str = "no node detects replica divergence";

/// Elections disrupt clients, so none happens without a cause.
pub const STEADY: &str = "leadership is stable without faults";

/// A graceful stop finishes the requests in flight, and a leadership transfer completes the old leader's writes.
pub const ALL_WRITES_COMPLETE: &str = "every write has a definite outcome without faults";

/// Missing or stopped nodes do not matter as long as the others are a quorum.
pub const SERVES_WITH_A_QUORUM: &str = "an available quorum serves requests";

/// As for writes: an operator who gets "not applied" may remove another member instead.
pub const FAILED_REMOVAL_INVISIBLE: &str = "a membership change reported as not applied is never visible";

/// A node that installs many snapshots must not fill its disk with its old stores.
pub const DELETES_OLD_STORES: &str = "a node deletes the store that it replaced";
/// Both are recomputed from the rows: the counts during a run, and everything at the end.
pub const STORE_COUNTS_ITS_ROWS: &str = "a store's counts and live bytes match its rows";

/// A follower that is slow, or gone, must not fill the disks of the others.
pub const LOGS_ARE_CUT: &str = "the log is compacted at its limit, even if a follower lags";

/// A service manager kills a process that does not stop in time, which is not a graceful stop.
pub const STOPS_IN_TIME: &str = "a graceful shutdown completes in time without faults";

/// Anything with a time limit expires without a client request.
pub const DEADLINES_COME: &str = "a state machine is called soon after its deadline";

/// A service manager restarts a node that fails its liveness probe, which does not help one that waits for peers.
pub const ALIVE: &str = "a running node passes its liveness probe";

/// Readiness probes are accurate: a node that serves is ready, and a node that no leader reaches is not.
pub const READINESS: &str = "a node is ready if and only if it has a leader";

/// After a write or a sync failed, the data cannot be trusted any more (Rebello et al., "Can Applications Recover from
/// fsync Failures?", ATC 2020).
pub const STOPS_WHEN_DISK_FAILS: &str = "a node whose write or sync failed stops";

/// Durable data is never lost silently: corruption is detected before the data is used.
pub const CORRUPTION_IS_DETECTED: &str = "corruption is detected and reported before the data is used";

/// A store is intact after any crash: a node rebuilds it only if it was corrupted.
pub const KEEPS_WHOLE_STORES: &str = "a node discards its store only if it is corrupt";

/// Corruption that stays accumulates, until a value has no good copy or a node cannot start.
pub const REPAIRS_ITSELF: &str = "a scrub repairs corrupt values and a corrupt log";

/// The lost end of a log is detected only up to the log's mark.
pub const MARK_FOLLOWS_LOG: &str = "the mark of a log follows its end";

/// Continuous backup resumes by itself after any outage of the bucket or of the cluster.
pub const ARCHIVE_CATCHES_UP: &str = "the archive catches up after the faults";

/// Neither a stale disk snapshot nor a running copy of a disk causes the loss of an acknowledged write.
pub const COPIES_ARE_REJECTED: &str = "a node whose disk was restored or copied is rejected, and stops";

/// Votes and log entries are promises of one identity (Raft §5.1, §6). Two nodes with one identity, or a node that
/// returns without them, can form a second majority.
pub const ONE_IDENTITY: &str = "node ids are unique and stable";

/// A node that lost its data has forgotten its votes and its log (openraft's FAQ on reusing a node id; Raft §5.1): it
/// takes part under a new id, and only once a membership of the others names it.
pub const WIPED_STAYS_OUT: &str = "a wiped node does not participate until it is admitted again";

/// The only members are the initial ones, those that operators add, and those that join with the right token.
pub const NO_INTRUDERS: &str = "only authorized nodes become members";

/// A survivor forces a new cluster only if an operator requests it and a majority of the old one has been unreachable
/// for about 10 s.
pub const NO_FORCED_SPLIT: &str = "no node forces a new cluster while a majority is reachable";

/// All later commands wait for the one that is being applied.
pub const COMMAND_IS_BOUNDED: &str = "a command stays within its work limit";

/// Heartbeats and votes wait for every task on that thread.
pub const CONSENSUS_POLL_IS_BOUNDED: &str = "a poll on the consensus thread stays within its work limit";

/// The requests of other clients wait for every task on the host runtime.
pub const HOST_POLL_IS_BOUNDED: &str = "a poll on the host runtime stays within its work limit";

/// Otherwise a few requests exhaust the memory of a node with a large state.
pub const REQUEST_MEMORY_IS_BOUNDED: &str = "a request stays within its memory limit";

/// What an application in `quorate-store-sim` requires of itself at all times.
pub const APPLICATION_INVARIANT: &str = "the application keeps its invariants";

/// What an application in `quorate-store-sim` requires of itself once the faults have healed.
pub const APPLICATION_RECOVERS: &str = "the application recovers";

/// Simulated time passes only while all tasks wait.
pub const APPLICATION_WAITS: &str = "the application has no busy loop";

/// All machines of a run share one thread.
pub const APPLICATION_YIELDS: &str = "the application does not block its thread";

/// The simulator replaces tokio's scheduler and clock.
pub const APPLICATION_NEEDS_NO_TOKIO: &str = "the application spawns and waits through the store";
