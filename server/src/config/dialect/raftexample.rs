//! The dialect of etcd's raftexample: a node's id is its position in one list of addresses.

use std::path::PathBuf;

use clap::Parser;
use quorate::{InitialState, Storage};
use quorate_store::inside::util::address::Address;
use quorate_store::inside::util::comma_list::CommaList;

use crate::config::flags::go;
use crate::config::flags::node::{CommonArgs, NodeSettings, check_dialable, invalid_flag};
use crate::config::{ConfigResult, Dialect, DialectListener, ServerConfig};

/// A node with the flags and the REST interface of etcd's raftexample. Its data is in ./raftexample-<ID>.
#[derive(Debug, Parser)]
#[command(name = "quorate --dialect raftexample", version = crate::VERSION, max_term_width = 120)]
#[command(mut_arg("join", go::switch))]
pub(crate) struct Args {
    /// Id of this node: its position in --cluster, starting at 1
    #[arg(long, default_value_t = 1, value_parser = go::integer::<u64>)]
    id: u64,

    /// Peer addresses of the nodes 1, 2, …
    #[arg(long, value_name = "ADDR,…", default_value = "http://127.0.0.1:9021")]
    cluster: CommaList<Address>,

    /// Port at which this node listens for clients, on every interface
    #[arg(long, default_value_t = 9121, value_parser = go::integer::<u16>)]
    port: u16,

    /// Join the cluster of the other nodes, instead of bootstrapping one with them
    #[arg(long)]
    join: bool,

    #[command(flatten)]
    common: CommonArgs,
}

impl Args {
    pub(crate) fn config(self) -> ConfigResult<ServerConfig> {
        let CommaList(cluster) = self.cluster;
        cluster.iter().try_for_each(|address| check_dialable("--cluster", address))?;
        if let Some(twice) = (1..cluster.len()).find(|index| cluster[..*index].contains(&cluster[*index])) {
            let why = "the address is in the list twice; remove one of them";
            return Err(invalid_flag("--cluster", &cluster[twice], why));
        }
        let index = usize::try_from(self.id).ok().and_then(|id| id.checked_sub(1));
        let Some(own) = index.and_then(|index| cluster.get(index)).cloned() else {
            let count = cluster.len();
            let why = format!("--cluster has {count} addresses, and --id must be a position in it, counted from 1");
            return Err(invalid_flag("--id", &self.id, &why));
        };
        let others: Vec<_> = cluster.iter().filter(|address| **address != own).cloned().collect();
        if self.join && others.is_empty() {
            let why = "--join also needs the addresses of the nodes that already run: list every node, in the same \
                       order on each";
            return Err(invalid_flag("--cluster", &own, why));
        }
        let listen = Address::every(self.port);
        let settings = NodeSettings {
            name: self.id.to_string(),
            storage: Storage::Dir(super::resolve_data_dir(PathBuf::from(format!("raftexample-{}", self.id)))),
            peer_listen: vec![own.clone()],
            peer_advertise: vec![own],
            // A list of one starts the first node of a cluster that others join.
            initial_cluster: if self.join || others.is_empty() {
                Vec::new()
            } else {
                (1..).zip(cluster).map(|(id, address): (u64, _)| (id.to_string(), address)).collect()
            },
            initial_state: InitialState::New,
            join: if self.join { others } else { Vec::new() },
            force_new_cluster: false,
            dialect: Some(DialectListener { dialect: Dialect::Raftexample, listen, join: None }),
        };
        self.common.into_config(settings)
    }
}
