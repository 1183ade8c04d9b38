//! A node's first log lines: its name, its data directory, and warnings about its configuration.

use std::path::{Path, absolute};

use quorate::Storage;
use quorate::inside::has_data;
use quorate_store::inside::{Endpoint, ListenerConfig, ListenerKind};

use crate::config::{IgnoredSetting, ServerConfig};

/// Logs which node starts and whether it has data, so that an operator notices a wrong directory or flag.
pub(super) fn log_startup(config: &ServerConfig) {
    let version = env!("CARGO_PKG_VERSION");
    let commit = env!("BUILD_COMMIT");
    let name = config.name.as_str();
    let memory_limit_mib = config.memory_limit() >> 20;
    if let Storage::Dir(dir) = &config.storage {
        let data = match has_data(dir) {
            Ok(true) => "from an earlier start",
            Ok(false) => "new: this node begins with nothing",
            Err(_) => "cannot be read",
        };
        tracing::info!(version, commit, name, data_dir = %absolute_path(dir), data, memory_limit_mib, "starting");
    } else {
        tracing::info!(version, commit, name, data_dir = "none: all is in memory", memory_limit_mib, "starting");
    }
    if let Some(dir) = config.unused_dir.as_deref().filter(|dir| has_data(dir).unwrap_or(false)) {
        tracing::warn!(
            data_dir = %absolute_path(dir),
            "--store memory: this node does not use the data in this directory, and loses its own data when it stops. \
             If you did not mean this, stop the node, and start it without --store and QUORATE_STORE"
        );
    }
    for IgnoredSetting { setting, why } in &config.ignored {
        tracing::warn!("{setting} has no effect: {why}");
    }
    let exposed = config.listeners().into_iter().filter_map(|listener| match listener {
        ListenerConfig { kind: ListenerKind::Metrics, .. } => None,
        ListenerConfig { endpoint: Endpoint::Tcp(at), has_tls: false, .. } if !at.is_loopback() => Some(at.to_string()),
        _ => None,
    });
    let exposed = Vec::from_iter(exposed);
    if !exposed.is_empty() {
        tracing::warn!(
            addresses = exposed.join(","),
            "NO TLS FOR CLIENTS beyond loopback: whoever is on that network can read and change all that they send, \
             passwords included. Make certificates with `quorate tls init`, and set --tls-dir"
        );
    }
    if let Some(address) = config.advertised_loopback() {
        tracing::warn!(
            %address,
            "this node listens on every interface, but it reports a loopback address to its peers, which no other host \
             can dial: set {} if nodes on other hosts are to join",
            config.flag_names().advertised
        );
    }
}

fn absolute_path(dir: &Path) -> String {
    absolute(dir).unwrap_or_else(|_| dir.to_owned()).display().to_string()
}
