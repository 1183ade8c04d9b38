//! The raft-starter dialect: settings come from the environment, and the peers are static.

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use quorate::{InitialState, Storage};
use quorate_store::inside::util::address::{Address, machine_name};

use crate::config::flags::node::{CommonArgs, NodeSettings, check_dialable, initial_members, invalid_flag};
use crate::config::{
    ConfigError, ConfigResult, Dialect, DialectListener, IgnoredSetting, NAME_RULE, ServerConfig, is_name,
};

#[derive(Clone, Copy, Debug, ValueEnum)]
enum StoreBackend {
    Boltdb,
    Memory,
}

/// A node with the settings and the REST interface of raft-starter. By default it is a single-node cluster.
#[derive(Debug, Parser)]
#[command(name = "quorate --dialect raftstarter", version = crate::VERSION, max_term_width = 120)]
pub(crate) struct Args {
    /// Name of this node in the list of peers [default: the host name]
    #[arg(long, env = "NODE_ID", value_name = "NAME")]
    node_id: Option<String>,

    /// Directory for all durable data [default: /tmp/<NODE_ID>, or QUORATE_DATA_DIR if that is set]
    #[arg(long, env = "STATE_DIR", value_name = "DIR")]
    state_dir: Option<PathBuf>,

    /// `boltdb` keeps the state on disk, `memory` only in memory (a restart loses it)
    #[arg(long, env = "KV_STORE", default_value = "boltdb")]
    kv_store: StoreBackend,

    /// Host at which this node listens for clients
    #[arg(long, env = "HTTP_ADDR", value_name = "HOST", default_value = "0.0.0.0")]
    http_addr: String,

    /// Port at which this node listens for clients
    #[arg(long, env = "HTTP_PORT", value_name = "PORT", default_value_t = 11000)]
    http_port: u16,

    /// Host at which this node listens for its peers
    #[arg(long, env = "RAFT_ADDR", value_name = "HOST", default_value = "0.0.0.0")]
    raft_addr: String,

    /// Port at which this node listens for its peers
    #[arg(long, env = "RAFT_PORT", value_name = "PORT", default_value_t = 12000)]
    raft_port: u16,

    /// Host that peers dial, without PEERS [default: the IPv4 address of the host name]
    #[arg(long, env = "RAFT_ADVERTISE_ADDR", value_name = "HOST")]
    raft_advertise_addr: Option<String>,

    /// Port that peers dial, without PEERS [default: RAFT_PORT]
    #[arg(long, env = "RAFT_ADVERTISE_PORT", value_name = "PORT")]
    raft_advertise_port: Option<u16>,

    /// Every node of the cluster: node1@10.1.1.1:12000,node2@10.1.1.2:12000,… [default: only this node]
    #[arg(long, env = "PEERS", value_name = "NAME@ADDR,…")]
    peers: Option<String>,

    #[command(flatten)]
    common: CommonArgs,
}

impl Args {
    pub(crate) fn config(self) -> ConfigResult<ServerConfig> {
        let name = self.node_id.clone().map_or_else(host_name, Ok)?;
        if !is_name(&name) {
            return Err(invalid_flag("NODE_ID", &name, NAME_RULE));
        }
        let peers = self.peers.as_deref().map_or(Ok(Vec::new()), |list| initial_members("PEERS", list, '@'))?;
        let peer_advertise = self.advertised(&name, &peers)?;
        let ignored = self.overridden_by(&peer_advertise);
        let peer_listen = vec![address("RAFT_ADDR", &self.raft_addr, self.raft_port)?];
        let listen = address("HTTP_ADDR", &self.http_addr, self.http_port)?;
        let default_dir = || default_state_dir(&name);
        let settings = NodeSettings {
            storage: match self.kv_store {
                StoreBackend::Boltdb => Storage::Dir(self.state_dir.map_or_else(default_dir, super::resolve_data_dir)),
                StoreBackend::Memory => Storage::Memory,
            },
            name,
            peer_listen,
            peer_advertise: vec![peer_advertise],
            initial_cluster: peers,
            initial_state: InitialState::New,
            join: Vec::new(),
            force_new_cluster: false,
            dialect: Some(DialectListener { dialect: Dialect::Raftstarter, listen, join: None }),
        };
        let config = self.common.into_config(settings)?;
        config.security.check_peers("PEERS", self.peers.as_deref().unwrap_or_default())?;
        Ok(ServerConfig { ignored, ..config })
    }

    /// The address that peers dial. In raft-starter the entry in `peers` overrides what the node advertises.
    fn advertised(&self, name: &str, peers: &[(String, Address)]) -> ConfigResult<Address> {
        if let Some((_, listed)) = peers.iter().find(|(peer, _)| peer == name) {
            return Ok(listed.clone());
        }
        if let Some(list) = &self.peers {
            let why = format!("this node, {name:?}, is not in the list; add it, or set NODE_ID");
            return Err(invalid_flag("PEERS", list, &why));
        }
        let host = self.raft_advertise_addr.clone().map_or_else(own_ip, Ok)?;
        let explicit = address("RAFT_ADVERTISE_ADDR", &host, self.raft_advertise_port.unwrap_or(self.raft_port))?;
        check_dialable("RAFT_ADVERTISE_ADDR", &explicit)?;
        Ok(explicit)
    }

    /// The advertise variables that differ from the address that peers dial.
    fn overridden_by(&self, dialled: &Address) -> Vec<IgnoredSetting> {
        let is_other = |host: &&String| address("RAFT_ADVERTISE_ADDR", host, dialled.port()).as_ref() != Ok(dialled);
        let host = self.raft_advertise_addr.as_ref().filter(is_other).map(|_| "RAFT_ADVERTISE_ADDR");
        let port = self.raft_advertise_port.filter(|port| *port != dialled.port()).map(|_| "RAFT_ADVERTISE_PORT");
        let why = format!("peers dial this node's entry in PEERS, {dialled}");
        host.into_iter().chain(port).map(|variable| IgnoredSetting::new(variable, &why)).collect()
    }
}

/// `QUORATE_DATA_DIR`, which is the image's volume, unless the node already has a directory in raft-starter's place.
/// The name is not part of that path, because the default name changes with the container.
fn default_state_dir(name: &str) -> PathBuf {
    let original = PathBuf::from("/tmp").join(name.replace('/', "_"));
    match super::data_dir_from_env() {
        Some(volume) if !original.exists() => volume,
        _ => original,
    }
}

fn address(variable: &str, host: &str, port: u16) -> ConfigResult<Address> {
    let is_bare_v6 = host.contains(':') && !host.starts_with('[');
    let text = if is_bare_v6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    text.parse().map_err(|error| invalid_flag(variable, host, &format!("{error}")))
}

fn host_name() -> ConfigResult<String> {
    machine_name().map_err(|error| ConfigError::Usage(format!("cannot read the host's name ({error}); set NODE_ID")))
}

fn own_ip() -> ConfigResult<String> {
    let name = host_name()?;
    let found = (name.as_str(), 0).to_socket_addrs().into_iter().flatten().find(SocketAddr::is_ipv4);
    let why = || format!("the host's name, {name:?}, has no IPv4 address; set RAFT_ADVERTISE_ADDR");
    found.map(|address| address.ip().to_string()).ok_or_else(|| ConfigError::Usage(why()))
}
