//! Records the configurations and the leaders that nodes report, for the subject's checker.

use openraft::RaftMetrics;
use quorate::inside::raft::types::{Types, log_id_from, membership_from};

use crate::platform::global_now;
use crate::subject::{ClusterLog, Configuration};

pub(super) fn record(log: &mut ClusterLog, metrics: &RaftMetrics<Types>) {
    for (stored, is_committed) in [(&metrics.membership_config, false), (&metrics.committed_membership_config, true)] {
        let Some(at) = stored.log_id().as_ref().map(log_id_from) else { continue };
        let configuration = log.configurations.entry(at).or_insert_with(|| Configuration {
            membership: membership_from(stored.membership()),
            appended_ns: global_now(),
            committed_ns: None,
        });
        if is_committed {
            configuration.committed_ns.get_or_insert_with(global_now);
        }
    }
    // The copy of a disk reports no metrics: if it leads, only its followers tell.
    if let Some(leader) = metrics.current_leader {
        log.leaders.entry(metrics.current_term).or_insert_with(|| (leader.0, global_now()));
    }
}
