//! The dialects, and what the rest of the server has to know about the dialect of a node.

use clap::ValueEnum;

use crate::util::address::Address;

/// Another system whose flags and REST API a node can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Dialect {
    /// raft-starter: settings as variables, `/key` with any JSON
    Raftstarter,
    /// etcd's example: raw values under any path
    Raftexample,
    /// hashicorp/raft's example: `/key`, `/join`, `/status`
    Hraftd,
}

impl Dialect {
    /// Its name, as `--dialect` takes it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Raftstarter => "raftstarter",
            Self::Raftexample => "raftexample",
            Self::Hraftd => "hraftd",
        }
    }
}

/// The flags or variables that set where a node listens and where its data is, as they are named in messages.
#[derive(Clone, Copy, Debug)]
pub struct FlagNames {
    /// Sets where the node listens for clients.
    pub(crate) clients: &'static str,
    /// Sets where the node listens for its peers.
    pub(crate) peers: &'static str,
    /// Sets the data directory.
    pub(crate) data: &'static str,
    /// Sets the address that peers dial.
    pub(crate) advertised: &'static str,
    /// Sets the name of the node.
    pub(crate) name: &'static str,
}

impl FlagNames {
    /// The settings of a node with etcd's flags.
    pub(crate) const ETCD: Self = Self {
        clients: "--listen-client-urls",
        peers: "--listen-peer-urls",
        data: "--data-dir",
        advertised: "--initial-advertise-peer-urls",
        name: "--name",
    };

    /// The settings of a dialect, or of a node without one.
    pub(crate) const fn of(dialect: Option<Dialect>) -> Self {
        let (clients, peers, data) = match dialect {
            None => ("--api-addr and --client-url", "--peer-url", "--data-dir"),
            Some(Dialect::Raftstarter) => ("HTTP_ADDR and HTTP_PORT", "RAFT_ADDR and RAFT_PORT", "STATE_DIR"),
            Some(Dialect::Raftexample) => ("--port", "--cluster", "the working directory"),
            Some(Dialect::Hraftd) => ("--haddr", "--raddr", "the data path"),
        };
        let (advertised, name) = match dialect {
            None => ("--advertise-peer-url", "--name"),
            Some(Dialect::Raftstarter) => ("PEERS or RAFT_ADVERTISE_ADDR", "NODE_ID"),
            Some(Dialect::Raftexample | Dialect::Hraftd) => (peers, "--id"),
        };
        Self { clients, peers, data, advertised, name }
    }
}

/// The dialect of a node, and its address.
#[derive(Clone, Debug)]
pub(crate) struct DialectListener {
    pub(crate) dialect: Dialect,
    pub(crate) listen: Address,
    /// The node that is asked to add this one to its cluster, once this one runs: its address, and the body of the request.
    pub(crate) join: Option<(Address, String)>,
}
