//! The Raft library's metrics: consensus, WAL, state store and members.

use std::fmt;

use prometheus_client::encoding::EncodeMetric;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use quorate::{ClusterStatus, MemberStatus, Metrics, Node, NodeId, NodeStatus, PeerMetrics};
use quorate_kv::MemberRegistry;

use super::page::{Labels, MetricsPage, SecondsHistogram};
use crate::service::MemberTable;
use crate::util::version::ETCD_VERSION;

pub(super) fn write(page: &mut MetricsPage<'_>, node: &Node) -> fmt::Result {
    let metrics = node.metrics();
    let cluster = node.cluster();
    let state = node.store().view();
    let table = MemberTable {
        membership: state.membership().membership.clone(),
        registry: MemberRegistry::read(&state),
        revision: quorate_kv::revision(&state),
    };
    identity(page, &etcd_id(&table, cluster.node_id))?;
    leadership(page, node, &metrics)?;
    entries(page, &metrics)?;
    storage(page, &metrics)?;
    members(page, &cluster)?;
    PeerSeries { metrics: &metrics, cluster: &cluster, table: &table }.write(page)
}

fn identity(page: &mut MetricsPage<'_>, id: &str) -> fmt::Result {
    let minor = ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(minor, _)| minor);
    page.text("quorate_build_info", "The version of this binary.", "version", env!("CARGO_PKG_VERSION"))?;
    page.text("etcd_server_version", "The release of etcd whose API is served.", "server_version", ETCD_VERSION)?;
    page.text("etcd_cluster_version", "The minor release of etcd whose API is served.", "cluster_version", minor)?;
    page.text("etcd_server_id", "The id of this member.", "server_id", id)
}

/// A member's id as `etcdctl member list` prints it.
fn etcd_id(table: &MemberTable, id: NodeId) -> String {
    format!("{:x}", table.public_id(id))
}

fn leadership(page: &mut MetricsPage<'_>, node: &Node, metrics: &Metrics) -> fmt::Result {
    // A partitioned node keeps naming its last leader, which may be itself.
    let now = node.leadership().current();
    let has_contact = node.has_leader();
    let has_leader = has_contact && now.leader.is_some();
    let leads = has_contact && now.is_local;
    page.gauge(&["quorate_ready"], "1 if this node can serve.", node.health().ready.is_ok())?;
    page.gauge(&["quorate_has_leader", "etcd_server_has_leader"], "1 if this node has a leader.", has_leader)?;
    page.gauge(&["quorate_is_leader", "etcd_server_is_leader"], "1 if this node leads a quorum.", leads)?;
    page.gauge(&["quorate_is_learner", "etcd_server_is_learner"], "1 if this member has no vote.", metrics.is_learner)?;
    page.gauge(&["quorate_term"], "The newest term that this node has seen.", now.term)?;
    let names = ["quorate_leader_changes_total", "etcd_server_leader_changes_seen_total"];
    page.counter(&names, "Terms in which this node has seen a leader.", metrics.leaders_seen)
}

fn entries(page: &mut MetricsPage<'_>, metrics: &Metrics) -> fmt::Result {
    page.gauge(&["quorate_last_index"], "The last entry of the log.", metrics.last_index)?;
    let names = ["quorate_committed_index", "etcd_server_proposals_committed_total"];
    page.gauge(&names, "The last entry that is known to be committed.", metrics.committed_index)?;
    let names = ["quorate_applied_index", "etcd_server_proposals_applied_total"];
    page.gauge(&names, "The last entry that is applied.", metrics.applied_index)?;
    page.gauge(&["quorate_snapshot_index"], "The last entry in the durable state.", metrics.snapshot_index)?;
    let names = ["quorate_writes_pending", "etcd_server_proposals_pending"];
    page.gauge(&names, "Writes in flight, including those forwarded to this node.", metrics.writes_pending)?;
    let names = ["quorate_writes_failed_total", "etcd_server_proposals_failed_total"];
    page.counter(&names, "Writes that were not committed, or whose outcome is unknown.", metrics.writes_failed)
}

fn storage(page: &mut MetricsPage<'_>, metrics: &Metrics) -> fmt::Result {
    page.gauge(&["quorate_log_bytes"], "Entries in the log.", metrics.log_bytes)?;
    page.gauge(&["quorate_log_unflushed_bytes"], "Entries that are not durable yet.", metrics.log_unflushed_bytes)?;
    let names = ["quorate_log_flush_duration_seconds", "etcd_disk_wal_fsync_duration_seconds"];
    page.histogram(&names, "Writing and syncing a batch of the log.", &metrics.log_flushes)?;
    let waiting = metrics.disk.map_or(0.0, |disk| disk.waiting.as_secs_f64());
    page.one(&["quorate_log_sync_wait_seconds"], "How long the sync in flight has waited.", ConstGauge::new(waiting))?;
    page.histogram(&["quorate_apply_duration_seconds"], "Applying a batch of entries.", &metrics.applies)?;
    page.gauge(&["quorate_store_dirty_bytes"], "Applied, and not in the state's file yet.", metrics.store_dirty_bytes)?;
    let names = ["quorate_store_commit_duration_seconds", "etcd_disk_backend_commit_duration_seconds"];
    page.histogram(&names, "Making the applied state durable: a snapshot.", &metrics.store_commits)?;
    page.gauge(&["quorate_corrupt_values"], "Corrupt values without a good copy so far.", metrics.corrupt_values)?;
    page.counter(&["quorate_values_repaired_total"], "Corrupt values that were repaired.", metrics.values_repaired)?;
    page.counter(&["quorate_scrub_passes_total"], "Completed passes of the scrubber.", metrics.scrub.passes)?;
    page.counter(&["quorate_scrubbed_bytes_total"], "Bytes that the scrubber has verified.", metrics.scrub.bytes)?;
    let pass_bytes = metrics.scrub.pass_bytes.unwrap_or(0);
    page.gauge(&["quorate_scrub_pass_bytes"], "Bytes verified in the current pass.", pass_bytes)?;
    let is_log_corrupt = u64::from(metrics.is_log_corrupt);
    page.gauge(&["quorate_log_corrupt"], "Whether the WAL has a corrupt segment.", is_log_corrupt)?;
    page.counter(&["quorate_log_repairs_total"], "Corrupt WAL segments that were discarded.", metrics.log_repairs)?;
    page.counter(&["quorate_snapshots_installed_total"], "Snapshots taken from a leader.", metrics.snapshots_installed)
}

/// The flags that `/cluster/nodes` shows.
fn members(page: &mut MetricsPage<'_>, cluster: &ClusterStatus) -> fmt::Result {
    let mut mark = |name: &str, help: &str, has: &dyn Fn(&MemberStatus) -> bool| {
        let series = cluster.nodes.iter().map(|member| (labels(member), ConstGauge::new(u64::from(has(member)))));
        page.family(&[name], help, series)
    };
    mark("quorate_member_voter", "1 if it votes.", &|it| it.voter)?;
    mark("quorate_member_unreachable", "1 if it is unreachable.", &|it| it.status == NodeStatus::Unreachable)?;
    mark("quorate_member_disk_full", "1 if its disk is full.", &|it| cluster.disk_full.contains(&it.id))?;
    mark("quorate_member_disk_stalled", "1 if its disk is stalled.", &|it| cluster.disk_stalled.contains(&it.id))?;
    mark("quorate_member_too_slow", "1 if it cannot keep up.", &|it| cluster.too_slow.contains(&it.id))?;
    mark("quorate_member_state_differs", "1 if its state is not this node's.", &|it| cluster.differ.contains(&it.id))
}

/// Includes the id, because a member may have the same name as the one that it replaces.
fn labels(member: &MemberStatus) -> Labels {
    vec![("member", member.member.name.clone()), ("member_id", member.id.to_string())]
}

/// The series for the other members.
struct PeerSeries<'a> {
    metrics: &'a Metrics,
    cluster: &'a ClusterStatus,
    table: &'a MemberTable,
}

impl PeerSeries<'_> {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let names = ["quorate_peer_sent_bytes_total", "etcd_network_peer_sent_bytes_total"];
        self.family(page, names, "To", "Bytes sent to a peer.", |it| ConstCounter::new(it.sent_bytes))?;
        let names = ["quorate_peer_received_bytes_total", "etcd_network_peer_received_bytes_total"];
        self.family(page, names, "From", "Bytes received from a peer.", |it| ConstCounter::new(it.received_bytes))?;
        let names = ["quorate_peer_failures_total", "etcd_network_peer_sent_failures_total"];
        self.family(page, names, "To", "Requests to a peer that failed.", |it| ConstCounter::new(it.failures))?;
        let names = ["quorate_peer_round_trip_seconds", "etcd_network_peer_round_trip_time_seconds"];
        self.family(page, names, "To", "Round-trip time of pings.", |it| SecondsHistogram(it.round_trips.clone()))?;
        let sent = self.all().map(|(member, peer)| (labels(member), ConstCounter::new(peer.snapshots_sent)));
        page.family(&["quorate_peer_snapshots_sent_total"], "Snapshots sent to a follower.", sent)?;
        let matched = self.all().filter_map(|(it, peer)| Some((labels(it), ConstGauge::new(peer.matched_index?))));
        page.family(&["quorate_peer_matched_index"], "The last entry that a follower of this node has.", matched)
    }

    /// Writes a per-peer metric under our name and labels, and under etcd's.
    fn family<M: EncodeMetric>(
        &self,
        page: &mut MetricsPage<'_>,
        [ours, etcds]: [&str; 2],
        etcd_label: &'static str,
        help: &str,
        metric: impl Fn(&PeerMetrics) -> M,
    ) -> fmt::Result {
        page.family(&[ours], help, self.all().map(|(member, peer)| (labels(member), metric(peer))))?;
        let series =
            self.all().map(|(member, peer)| (vec![(etcd_label, etcd_id(self.table, member.id))], metric(peer)));
        page.family(&[etcds], help, series)
    }

    fn all(&self) -> impl Iterator<Item = (&MemberStatus, &PeerMetrics)> {
        self.cluster.nodes.iter().filter_map(|member| Some((member, self.metrics.peers.get(&member.id)?)))
    }
}
