//! The configuration of a simulated node.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::inside::store::Thresholds;
use quorate::{NodeConfig, TransportConfig};
use quorate_core::bootstrap::InitialCluster;
use quorate_core::config::Timing;
use quorate_core::tuning::ms;

use crate::fault_model::DATA_DIR;
use crate::plan::{Maintenance, RunPlan};
use crate::platform::LinkProfile;

quorate_core::tuning! {
    /// The fields of [`NodeConfig`] that a plan sets like knobs. Here a default is the simulator's. The production code
    /// does not read these as knobs, so it marks with a probe where each takes effect. Every run also stays within each
    /// limit, so that side needs no probe.
    const SETTINGS: SettingsTuning = "config" {
        /// Fewer than the clients of many runs, so that some must wait.
        writes_in_flight_max: usize = 3, drawn 1..=32;
        /// At least one window of appends and one command.
        unflushed_bytes_max: usize = 128 << 20, drawn 320 << 10..=512 << 10;
        /// The size of one read from the log.
        log_read_bytes_max: usize = 1 << 20, drawn 1..=16 << 10;
        /// The size of one batch of the log. Each takes a sync.
        log_batch_bytes_max: usize = 4 << 20, drawn 4 << 10..=64 << 10;
        /// The idle time after which the last batch of the log is sealed.
        log_seal_after: Duration = ms(10), drawn ms(1)..=ms(200);
        /// The size of one append request.
        append_bytes_max: usize = 64 << 10, drawn 64..=16 << 10;
        /// The window of a stream, in bytes.
        stream_bytes_max: usize = 256 << 10, drawn 32 << 10..=128 << 10;
        /// The window of a stream, in requests. More than `chunks_max`.
        stream_requests_max: usize = 64, drawn 6..=16;
        /// The window of a snapshot transfer.
        chunks_max: usize = 4, drawn 2..=3;
        /// The send queue of a connection. It must exceed the windows of a stream and of a transfer.
        queue_frames_max: usize = 4_096, drawn 12..=128;
        /// The concurrent requests of one connection.
        requests_max: usize = 8_192, drawn 4..=16;
        /// The concurrent inbound handshakes.
        handshakes_max: usize = 64, drawn 2..=4;
        /// Not a field: how many unread bytes block the next write to a socket, so that frames wait in the send queue.
        socket_bytes: usize = 256 << 10, drawn 1..=16 << 10;
        /// The idle timeout of a snapshot transfer. At least three pings.
        snapshot_silence_ms: u64 = 10_000, drawn 1_500..=3_000;
    }
}

pub(super) fn of_node(plan: &RunPlan, number: u32) -> NodeConfig {
    let addr = |n: u32| format!("n{n}:2380");
    let members: BTreeMap<_, _> = (1..=plan.nodes).map(|n| (format!("n{n}"), vec![addr(n)])).collect();
    let name = format!("n{number}");
    let config = if plan.setup.memory { NodeConfig::in_memory(&name) } else { NodeConfig::durable(&name, DATA_DIR) };
    let mut config = config.listen(addr(number)).advertise(addr(number));
    if number > plan.nodes || (plan.setup.others_join && number > 1) {
        config.join = members.values().flatten().cloned().collect();
    }
    let members = if plan.setup.others_join { BTreeMap::new() } else { members };
    config.initial_cluster = InitialCluster { token: "simulated".to_owned(), members };
    config.bootstrap_grace = Duration::from_secs(1);
    config.api_addrs = vec![format!("n{number}:8080")];
    let heartbeat = plan.setup.heartbeat_ms;
    config.timing = Timing::new(heartbeat, 5 * heartbeat, 10 * heartbeat).expect("the ratios are valid");
    config.leader_priority = plan.setup.leader_priorities.get(number as usize - 1).copied().unwrap_or(0);
    // What must work under persistent conditions is promised for the default timeout.
    if plan.degradation.is_empty() {
        config.request_timeout = Duration::from_secs(3);
    }
    config.compaction.snapshot_every_entries = plan.setup.snapshot_every_entries;
    config.compaction.keep_entries = plan.setup.keep_entries;
    if plan.setup.log_kib_max > 0 {
        config.compaction.log_bytes_max = (plan.setup.log_kib_max as usize) << 10;
    }
    config.reserve_bytes = 1 << 20;
    // A limit would keep a crowd from writing during a slow command.
    if plan.maintenance() != Some(Maintenance::SlowCommand) {
        config.writes_in_flight_max = SETTINGS.writes_in_flight_max.get();
    }
    config.command_bytes_max = 64 << 10;
    config.unflushed_bytes_max = SETTINGS.unflushed_bytes_max.get();
    config.transport = transport();
    config.log.read_bytes_max = SETTINGS.log_read_bytes_max.get();
    config.log.seal_after = SETTINGS.log_seal_after.get();
    config.log.options.batch_bytes_max = SETTINGS.log_batch_bytes_max.get();
    config.log.options.segment_bytes = plan.setup.segment_kib << 10;
    config.log.cache_bytes = plan.setup.cache_bytes;
    config.store.cache_bytes = plan.setup.store_cache_bytes;
    if plan.setup.dirty_kib_max > 0 {
        config.store.dirty_bytes_max = plan.setup.dirty_kib_max << 10;
    }
    config.store_thresholds = store_thresholds(plan.seed);
    config
}

/// A link with this minimum latency.
pub(crate) fn link(latency_us: u64) -> LinkProfile {
    LinkProfile { latency_ns: latency_us * 1_000, window_bytes: SETTINGS.socket_bytes.get(), ..LinkProfile::default() }
}

fn transport() -> TransportConfig {
    TransportConfig {
        append_bytes_max: SETTINGS.append_bytes_max.get(),
        stream_bytes_max: SETTINGS.stream_bytes_max.get(),
        stream_requests_max: SETTINGS.stream_requests_max.get(),
        chunks_max: SETTINGS.chunks_max.get(),
        queue_frames_max: SETTINGS.queue_frames_max.get(),
        requests_max: SETTINGS.requests_max.get(),
        // Not drawn: no correct peer has more than an append stream and a snapshot in each direction.
        streams_max: 3,
        handshakes_max: SETTINGS.handshakes_max.get(),
        snapshot_silence_ms: SETTINGS.snapshot_silence_ms.get(),
        ..TransportConfig::default()
    }
}

/// Small enough that ordinary runs split values, close and remove files, split buckets and rewrite stores.
fn store_thresholds(seed: u64) -> Thresholds {
    let one_of = |digit: u32, choices: [u64; 3]| choices[(seed / 3_u64.pow(digit) % 3) as usize];
    Thresholds {
        tail_bytes_min: one_of(0, [1, 4, 32]) as usize,
        file_bytes: one_of(1, [64, 8 << 10, 64 << 10]),
        bucket_rows: one_of(2, [1, 4, 16]),
        garbage_bytes_min: one_of(3, [16 << 10, 64 << 10, 256 << 10]),
        step_bytes: one_of(4, [4 << 10, 16 << 10, 64 << 10]),
    }
}
