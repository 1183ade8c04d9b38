//! The hraftd dialect: a node joins by asking a member to add it.

use std::path::PathBuf;

use clap::Parser;
use quorate::{InitialState, Storage};
use quorate_store::inside::util::address::Address;
use serde_json::json;

use super::resolve_data_dir;
use crate::config::flags::go;
use crate::config::flags::node::{CommonArgs, NodeSettings, check_dialable, invalid_flag};
use crate::config::{ConfigResult, Dialect, DialectListener, NAME_RULE, ServerConfig, is_name};

/// A node with the flags and the REST interface of hraftd.
#[derive(Debug, Parser)]
#[command(name = "quorate --dialect hraftd", version = crate::VERSION, max_term_width = 120)]
#[command(mut_arg("inmem", go::switch))]
pub(crate) struct Args {
    /// Directory for all durable data
    raft_data_path: PathBuf,

    /// Name of this node [default: --raddr]
    #[arg(long)]
    id: Option<String>,

    /// Address at which this node listens for clients
    #[arg(long, value_name = "ADDR", default_value = "localhost:11000")]
    haddr: Address,

    /// Address at which this node listens for its peers, and which they dial
    #[arg(long, value_name = "ADDR", default_value = "localhost:12000")]
    raddr: Address,

    /// The --haddr of a node of the cluster to join
    #[arg(long, value_name = "ADDR")]
    join: Option<String>,

    /// Keep everything in memory
    #[arg(long)]
    inmem: bool,

    #[command(flatten)]
    common: CommonArgs,
}

impl Args {
    pub(crate) fn config(self) -> ConfigResult<ServerConfig> {
        check_dialable("--raddr", &self.raddr)?;
        // In Go an empty string means an unset flag, and scripts write -join "$JOIN".
        let address =
            |text: String| text.parse::<Address>().map_err(|error| invalid_flag("--join", &text, &error.to_string()));
        let join = self.join.filter(|text| !text.is_empty()).map(address).transpose()?;
        let name = self.id.filter(|id| !id.is_empty()).unwrap_or_else(|| self.raddr.to_string());
        if !is_name(&name) {
            return Err(invalid_flag("--id", &name, NAME_RULE));
        }
        let request = json!({ "addr": self.raddr.to_string(), "id": name }).to_string();
        let join_request = join.map(|address| (address, request));
        let storage = if self.inmem { Storage::Memory } else { Storage::Dir(resolve_data_dir(self.raft_data_path)) };
        let settings = NodeSettings {
            name,
            storage,
            peer_listen: vec![self.raddr.clone()],
            peer_advertise: vec![self.raddr],
            initial_cluster: Vec::new(),
            initial_state: if join_request.is_some() { InitialState::Existing } else { InitialState::New },
            join: Vec::new(),
            force_new_cluster: false,
            dialect: Some(DialectListener { dialect: Dialect::Hraftd, listen: self.haddr, join: join_request }),
        };
        self.common.into_config(settings)
    }
}
