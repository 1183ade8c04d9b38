//! openraft's configuration. Several of its defaults lose data or stall with our storage and transport. Each override
//! gives its reason, and a test checks it.

use openraft::{Config, SnapshotPolicy, StepDownPolicy};
use quorate_core::NodeId;
use quorate_core::config::Timing;

use crate::tuning::storage::REPLICATION;

/// Log compaction: when snapshots are taken, and how much of the log is retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionConfig {
    /// The number of entries between snapshots. Each node adds up to half as many again, so that nodes do not all take
    /// a snapshot at once.
    pub snapshot_every_entries: u64,
    /// How many entries before the end of the snapshot stay in the log for lagging followers. All entries after a
    /// snapshot in transfer stay too.
    pub keep_entries: u64,
    /// A log that exceeds this size is purged to about half of it, regardless of the other settings.
    pub log_bytes_max: usize,
}

impl Default for CompactionConfig {
    fn default() -> Self {
        Self { snapshot_every_entries: 50_000, keep_entries: 10_000, log_bytes_max: 512 << 20 }
    }
}

/// Above any apply backlog, and within the limit of tokio's channels on 32-bit targets.
const CHANNEL_MAX: u64 = 1 << 28;
/// openraft's default for the time that a removed leader keeps leading.
const STEP_DOWN_MS_MIN: u64 = 150;

/// openraft's leader lease cannot change at run time, and a leader accepts no writes once its newest acknowledgement is
/// older. That can be two round trips old, so this covers the longest one that a ping measures. It is also the longest
/// time for which a leader waits for a transfer before it campaigns again.
const LEASE_MS_MIN: u64 = 3_000;

/// How long a removed leader keeps leading. Its tasks notice the removal within a heartbeat interval.
pub(crate) fn step_down_ms(timing: &Timing) -> u64 {
    STEP_DOWN_MS_MIN.max(2 * timing.heartbeat_ms())
}

/// openraft's configuration for node `id`.
///
/// # Errors
/// openraft rejects the settings, which [`Timing`] should have prevented.
pub fn raft_config(id: NodeId, timing: &Timing, compaction: &CompactionConfig) -> Result<Config, String> {
    let jitter = compaction.snapshot_every_entries / 16 * (id.0 % 9);
    let config = Config {
        cluster_name: "quorate".to_owned(),
        // The node triggers all heartbeats, and sets their timeout. With this, openraft counts late
        // heartbeats, and a removed leader waits for its transfer.
        heartbeat_interval: timing.rpc_timeout_ms(),
        enable_tick: false,
        // The node decides when to campaign and when a voter is free to vote, by timeouts that adapt to the latency:
        // see `node/leadership`. openraft's timer only ends a transfer that nobody has completed.
        enable_elect: false,
        election_timeout_min: timing.election_timeout_min_ms(),
        election_timeout_max: timing.election_timeout_max_ms().max(LEASE_MS_MIN),
        // A restarted leader would campaign at once, without a pre-vote, and before its peers have accepted its disk.
        enable_leader_restore: Some(false),
        // Otherwise a partitioned node returns with a high term and deposes a working leader.
        enable_pre_vote: Some(true),
        // Its silence would last two leases. The node does CheckQuorum itself: see `node/leadership/heartbeats.rs`.
        quorum_loss_probe_interval: None,
        // With openraft's delay, the successor's tasks could begin before those of a removed leader have ended.
        removed_leader_step_down: StepDownPolicy::After(step_down_ms(timing)),
        // A follower that lost its log must rejoin with a new identity.
        allow_log_reversion: Some(false),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(compaction.snapshot_every_entries.saturating_add(jitter)),
        // openraft would purge entries that the receiver of a snapshot needs next, and then send another snapshot,
        // repeatedly. So the node purges the log itself: see `node/disk/compaction.rs`.
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: REPLICATION.entries_max.get(),
        // openraft's core takes no requests, heartbeats included, while its state machine or notification channel is
        // full. So they must never fill: `node/writes/backlog.rs` bounds the apply backlog. Unused capacity takes no
        // memory.
        state_machine_channel_size: Some(CHANNEL_MAX),
        notification_channel_size: Some(CHANNEL_MAX),
        ..Config::default()
    };
    config.validate().map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsafe_openraft_defaults_are_overridden() {
        let timing = Timing::default();
        let config = raft_config(NodeId(7), &timing, &CompactionConfig::default()).expect("valid");
        assert_eq!(config.enable_leader_restore, Some(false));
        assert_eq!(config.enable_pre_vote, Some(true));
        let slow = Timing::new(500, 2_500, 5_000).expect("valid");
        let slow = raft_config(NodeId(7), &slow, &CompactionConfig::default()).expect("valid");
        assert_eq!(slow.removed_leader_step_down, StepDownPolicy::After(1_000));
        assert_eq!(config.allow_log_reversion, Some(false));
        assert_eq!((config.election_timeout_max, slow.election_timeout_max), (3_000, 5_000));
        assert_eq!((config.enable_relaxed_read, config.enable_local_lease_read), (None, None));
        assert!(!config.enable_elect, "a node must not campaign while it has promised not to");
        assert_eq!(config.max_in_snapshot_log_to_keep, u64::MAX);
        assert!(config.state_machine_channel_size >= Some(1 << 20));
    }

    #[test]
    fn every_valid_timing_is_valid_for_openraft() {
        for (heartbeat, min, max) in [(1, 3, 5), (50, 150, 300), (100, 1000, 2000), (10_000, 30_000, 45_000)] {
            let timing = Timing::new(heartbeat, min, max).expect("valid");
            raft_config(NodeId(7), &timing, &CompactionConfig::default()).expect("openraft accepts it");
        }
    }
}
