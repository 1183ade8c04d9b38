//! openraft's settings. Several of its defaults lose data or stall with our storage and transport. Each line that
//! departs from a default says why, and a test checks it.

use openraft::{Config, SnapshotPolicy};
use quorate_core::NodeId;
use quorate_core::config::Timing;

/// How much of the log is kept and when snapshots are made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionConfig {
    /// A snapshot is made after this many entries, or up to half as many more: the number differs between nodes, so that not all
    /// make one at once.
    pub snapshot_every_entries: u64,
    /// How many entries before the snapshot's last one stay in the log, for followers that are a little behind. All entries after
    /// a snapshot that is being sent stay, too.
    pub keep_entries: u64,
    /// When the log has more bytes than this, it is purged to about half of them, whatever the other settings are.
    pub log_bytes_max: usize,
}

impl Default for CompactionConfig {
    fn default() -> Self {
        Self { snapshot_every_entries: 50_000, keep_entries: 10_000, log_bytes_max: 512 << 20 }
    }
}

/// More than there is ever to be applied, and no more than tokio's channels allow, also where pointers have 32 bits.
const CHANNEL_MAX: u64 = 1 << 28;

/// openraft's configuration for node `id`. `quiet` starts it without campaigning.
///
/// # Errors
/// openraft refuses the combination, which [`Timing`] should have prevented.
pub fn raft_config(id: NodeId, timing: &Timing, compaction: &CompactionConfig, quiet: bool) -> Result<Config, String> {
    let jitter = compaction.snapshot_every_entries / 16 * (id.0 % 9);
    let lease = timing.election_timeout_max_ms();
    let config = Config {
        cluster_name: "quorate".to_owned(),
        // openraft waits for the answer to a heartbeat only until the next one is due: nodes whose round trip takes longer
        // would have a new leader every second. So this is the time for the answer, and the node triggers heartbeats
        // in between: see `LeaderState::send_heartbeats`.
        heartbeat_interval: timing.rpc_timeout_ms(),
        election_timeout_min: timing.election_timeout_min_ms(),
        election_timeout_max: lease,
        // A restored leader would go on in its old term. It replicates before its own flush, so after a power loss it
        // could put another entry under an id that its followers have already committed. Its clock would begin again in that term, too.
        enable_leader_restore: Some(false),
        // Without it a node that was cut off comes back with a high term and deposes a working leader.
        enable_pre_vote: Some(true),
        // Without it a leader whose messages still go out, but that gets no answers, keeps its followers permanently.
        quorum_loss_probe_interval: Some(2 * lease),
        // A follower that lost its log must not simply get it again: it needs a new identity.
        allow_log_reversion: Some(false),
        // A restarted node may have acknowledged a leader's lease; it campaigns only after that has run out.
        enable_elect: !quiet,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(compaction.snapshot_every_entries.saturating_add(jitter)),
        // openraft would purge entries that the receiver of a snapshot needs next, and then send another snapshot,
        // repeatedly. So the node purges the log: see `node/disk/compaction.rs`.
        max_in_snapshot_log_to_keep: u64::MAX,
        max_payload_entries: 1024,
        // openraft's core waits when the channel to the state machine is full, or the one on which it hears of what was applied, and
        // sends no heartbeats meanwhile. So they never are: `node/writes/backlog.rs` limits what is to be applied. Room that is not used takes
        // no memory.
        state_machine_channel_size: Some(CHANNEL_MAX),
        notification_channel_size: Some(CHANNEL_MAX),
        ..Config::default()
    };
    config.validate().map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The settings that openraft's own defaults get wrong for us.
    #[test]
    fn unsafe_openraft_defaults_are_overridden() {
        let timing = Timing::default();
        let config = raft_config(NodeId(7), &timing, &CompactionConfig::default(), true).expect("valid");
        assert_eq!(config.enable_leader_restore, Some(false));
        assert_eq!(config.enable_pre_vote, Some(true));
        assert_eq!(config.allow_log_reversion, Some(false));
        assert_eq!(config.quorum_loss_probe_interval, Some(2 * timing.election_timeout_max_ms()));
        assert!(!config.enable_elect, "a node with history starts quiet");
        assert!(raft_config(NodeId(7), &timing, &CompactionConfig::default(), false).expect("valid").enable_elect);
        assert_eq!(config.max_in_snapshot_log_to_keep, u64::MAX);
        assert!(config.state_machine_channel_size >= Some(1 << 20));
    }

    #[test]
    fn every_valid_timing_is_valid_for_openraft() {
        for (heartbeat, min, max) in [(1, 3, 5), (50, 150, 300), (100, 1000, 2000), (10_000, 30_000, 45_000)] {
            let timing = Timing::new(heartbeat, min, max).expect("valid");
            raft_config(NodeId(7), &timing, &CompactionConfig::default(), false).expect("openraft takes it");
        }
    }
}
