//! Members, alarms, backups and maintenance. Ids are hexadecimal, as in the server's responses and logs.

use std::fmt::{self, Display, Formatter};

use super::{joined, labeled, list, nonzero, or_none, quoted, when};
use crate::api::cluster::{
    Alarm, AlarmKind, ClusterRequest, ClusterResponse, Contents, Member, Node, Page, PrefixUsage, Probe, ProbeResult,
};
use crate::state::cluster::{Cluster, Nodes, Slot};

/// The members of a Raft configuration.
pub fn configuration(nodes: &Nodes) -> String {
    let node = |(id, Node { name, addrs, is_voter }): (&u64, &Node)| {
        format!("{name} ({} {id:016x} at {})", if *is_voter { "voter" } else { "learner" }, list(addrs))
    };
    list(nodes.iter().map(node))
}

/// Raft configurations, the oldest first.
pub fn configurations(configurations: &[&Nodes]) -> String {
    joined(configurations.iter().copied().map(configuration), "; then ")
}

impl Display for ClusterRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let role = |is_learner: &bool| if *is_learner { "learner" } else { "voter" };
        let staleness = |stale: &bool| when(*stale, ", stale");
        match self {
            Self::MemberList { linearizable } => write!(f, "list the members{}", staleness(&!linearizable)),
            Self::MemberAdd { urls, is_learner } => write!(f, "add a {} at {}", role(is_learner), list(urls)),
            Self::MemberUpdate { id, urls } => write!(f, "move member {id:016x} to {}", list(urls)),
            Self::MemberPromote { id } => write!(f, "promote member {id:016x}"),
            Self::MemberRemove { id } => write!(f, "remove member {id:016x}"),
            Self::MoveLeader { id } => write!(f, "transfer leadership to member {id:016x}"),
            Self::NodeList => f.write_str("list the nodes"),
            Self::NodeAdd { name, addrs, is_learner } => {
                write!(f, "add the {} {name:?} at {}", role(is_learner), list(addrs))
            }
            Self::NodePromote { node } => write!(f, "promote the node {node:?}"),
            Self::NodeRemove { node, force } => write!(f, "remove the node {node:?}{}", when(*force, " by force")),
            Self::Transfer { to } => write!(f, "transfer leadership{}", labeled(" to", to.as_deref().map(quoted))),
            Self::AlarmList { kind } => write!(f, "list the alarms{}", labeled(" of kind", kind.map(AlarmKind::name))),
            Self::AlarmRaise(alarm) => write!(f, "raise the alarm {alarm}"),
            Self::AlarmDisarm(alarm) => write!(f, "disarm the alarm {alarm}"),
            Self::Backup { stale } => write!(f, "take a backup{}", staleness(stale)),
            Self::Status => f.write_str("get the status"),
            Self::Hash => f.write_str("hash the store"),
            Self::HashKv { revision } => write!(f, "hash the keys{}", nonzero(" at revision", *revision)),
            Self::Defragment => f.write_str("defragment"),
            Self::Downgrade => f.write_str("downgrade"),
            Self::Probe(probe) => probe.fmt(f),
            Self::Health => f.write_str("get the cluster's health"),
            Self::Usage { prefix, stale } => write!(f, "get the usage of the prefix {prefix}{}", staleness(stale)),
            Self::LastWriter { key, stale } => write!(f, "get the last writer of {key}{}", staleness(stale)),
            Self::Writers { revisions, stale } => {
                write!(f, "get the writers of the revisions {}{}", list(revisions), staleness(stale))
            }
            Self::Metrics => f.write_str("get the metrics"),
            Self::Page(Page::Index) => f.write_str("get the index page"),
            Self::Page(Page::IndexOptions) => f.write_str("get the options of the index page"),
            Self::Page(Page::Version) => f.write_str("get the version"),
            Self::Page(Page::SlowRequests) => f.write_str("list the slow requests"),
            Self::Page(Page::Clients) => f.write_str("list the clients"),
            Self::Page(Page::Scrub) => f.write_str("start a scrub"),
        }
    }
}

impl Display for Probe {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Etcd { serializable, exclude } => {
                let exclude = labeled(" without", exclude.map(AlarmKind::name));
                write!(f, "probe /health{exclude}{}", when(*serializable, ", serializable"))
            }
            Self::Grpc { service, watch } => {
                write!(f, "{} the health of the service {service:?}", if *watch { "watch" } else { "check" })
            }
            Self::Alive => f.write_str("probe /healthz"),
            Self::Named { readiness, check, exclude, verbose } => {
                let path = if *readiness { "/readyz" } else { "/livez" };
                let checks = labeled(" for", *check) + &labeled(" without", *exclude);
                write!(f, "probe {path}{checks}{}", when(*verbose, ", verbose"))
            }
        }
    }
}

impl Display for ClusterResponse {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let hex = |id: &u64| format!("{id:016x}");
        match self {
            Self::Done => f.write_str("success"),
            Self::Members { added, members } => {
                write!(f, "the members {}{}", list(members), labeled("; added", added.as_ref().map(hex)))
            }
            Self::Nodes(nodes) => write!(f, "the nodes {}", configuration(nodes)),
            Self::Node(id) => write!(f, "node {id:016x}"),
            Self::Alarms(alarms) => write!(f, "the alarms {}", list(alarms)),
            Self::Backup { index, contents, file } => {
                write!(f, "a backup of {} B up to index {index}: {contents}", file.len())
            }
            Self::Status { index, revision, leader, alarms } => {
                let leader = or_none(leader.as_ref().map(hex));
                write!(f, "revision {revision}, index {index}, leader {leader}, alarms: {}", list(alarms))
            }
            Self::Hash { revision, hashed, compacted, hash } => {
                let compacted = labeled(", compacted to", *compacted);
                write!(f, "revision {revision}, hash {hash} of revision {hashed}{compacted}")
            }
            Self::Probe(ProbeResult::Passed) => f.write_str("success"),
            Self::Probe(ProbeResult::Alarm(kind)) => write!(f, "the alarm {}", kind.name()),
            Self::Probe(ProbeResult::Unavailable(why)) => write!(f, "unavailable ({why:?})"),
            Self::Probe(ProbeResult::UnknownCheck) => f.write_str("no such check"),
            Self::Health { is_healthy, reason, revision, members } => {
                let members = list(members.iter().map(hex));
                let not = when(!is_healthy, "not ");
                write!(f, "revision {revision}, {not}healthy ({reason:?}), members: {members}")
            }
            Self::Usage { revision, prefixes } => {
                let usage = prefixes.iter().map(|(prefix, usage)| format!("{prefix} has {usage}"));
                write!(f, "revision {revision}: {}", list(usage))
            }
            Self::Writers { revisions, deleted } => {
                let change = labeled(",", deleted.map(|deleted| if deleted { "a delete" } else { "a put" }));
                write!(f, "the writers of the revisions {}{change}", list(revisions))
            }
            Self::Metrics { revision } => write!(f, "revision {revision}"),
        }
    }
}

impl Display for Member {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { id, name, urls, is_learner } = self;
        write!(f, "{id:016x} ({}{name:?} at {})", when(*is_learner, "learner "), list(urls))
    }
}

impl Display for Alarm {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} of member {:016x}", self.kind.name(), self.member)
    }
}

impl Display for PrefixUsage {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} keys in {} B", self.keys, self.bytes)
    }
}

impl Display for Contents {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { revision, kvs, leases, users } = self;
        write!(f, "revision {revision} with {} keys, {} leases and {} users", kvs.len(), leases.len(), users.len())
    }
}

impl Display for Cluster {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let slot = |(id, Slot { urls, is_learner, node_addrs }): (&u64, &Slot)| {
            let state = node_addrs.as_ref().map_or_else(|| "reserved".to_owned(), |it| format!("node at {}", list(it)));
            format!("{id:016x} at {} ({state}{})", list(urls), when(*is_learner, ", learner"))
        };
        write!(f, "(members: {}; alarms: {})", list(self.slots.iter().map(slot)), list(&self.alarms))
    }
}
