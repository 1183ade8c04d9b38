//! The dialect of a node, and the names of its flags for use in messages.

/// Another system whose flags and REST API a node can emulate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "clap", derive(clap::ValueEnum))]
pub enum Dialect {
    /// raft-starter: settings as variables, `/key` with any JSON
    Raftstarter,
    /// etcd's example: raw values under any path
    Raftexample,
    /// hashicorp/raft's example: `/key`, `/join`, `/status`
    Hraftd,
}

impl Dialect {
    /// The value of `--dialect`.
    #[doc(hidden)]
    pub fn name(self) -> &'static str {
        match self {
            Self::Raftstarter => "raftstarter",
            Self::Raftexample => "raftexample",
            Self::Hraftd => "hraftd",
        }
    }
}

/// The names that messages use for the flags or variables of a node's addresses, name and data directory.
#[derive(Clone, Copy, Debug)]
pub struct FlagNames {
    /// Sets where the node listens for clients.
    #[doc(hidden)]
    pub clients: &'static str,
    /// Sets where the node listens for its peers.
    #[doc(hidden)]
    pub peers: &'static str,
    /// Sets the data directory.
    #[doc(hidden)]
    pub data: &'static str,
    /// Sets the address that peers dial.
    #[doc(hidden)]
    pub advertised: &'static str,
    /// Sets the name of the node.
    #[doc(hidden)]
    pub name: &'static str,
}

impl FlagNames {
    /// The names in the etcd dialect.
    #[doc(hidden)]
    pub const ETCD: Self = Self {
        clients: "--listen-client-urls",
        peers: "--listen-peer-urls",
        data: "--data-dir",
        advertised: "--initial-advertise-peer-urls",
        name: "--name",
    };

    /// The names in another dialect, or without a dialect.
    #[doc(hidden)]
    pub const fn of(dialect: Option<Dialect>) -> Self {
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
