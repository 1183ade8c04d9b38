//! etcd's flags for the node's identity, bootstrap and joining.

use std::path::{Path, PathBuf};

use quorate::{InitialState, Storage};
use quorate_core::admission;
use quorate_core::bootstrap::{self, DEFAULT_TOKEN};
use quorate_store::inside::util::address::Address;
use quorate_store::inside::util::socket_url::SocketUrl;
use quorate_store::inside::util::url::Url;
use quorate_store::inside::{Migration, node_files_in};

use super::values::{FlagValues, NO_PEER_SOCKETS};
use crate::config::dialect::resolve_data_dir;
use crate::config::flags::go;
use crate::config::flags::node::{NodeSettings, parse_state};
use crate::config::{ConfigResult, NAME_RULE, is_name};

pub(super) fn settings(flags: &mut FlagValues) -> ConfigResult<NodeSettings> {
    let name = flags.text("name").to_owned();
    if !is_name(&name) {
        return Err(flags.invalid("name", NAME_RULE));
    }
    let dir = data_dir(flags);
    let initial_state = flags.parsed("initial-cluster-state", parse_state)?;
    let files = node_files_in(&dir);
    let is_etcds = Migration::is_etcd_directory(&files);
    let is_member = is_etcds || has_cluster(&files);
    let bootstraps = initial_state == InitialState::New && !is_member;
    let list = match initial_cluster(flags) {
        Err(_) if is_etcds => {
            flags.ignore(flags.source("initial-cluster"), "it is invalid, and the members are those in the data");
            Vec::new()
        }
        list => list?,
    };
    let listed: Vec<_> = list.iter().filter(|(listed, _)| *listed == name).map(|(_, url)| url.clone()).collect();
    if bootstraps && listed.is_empty() && !list.is_empty() {
        let why = format!("this node, {name:?}, is not in the list; add it, or set --name");
        return Err(flags.invalid("initial-cluster", &why));
    }
    let peer_listen = peer_listen_addrs(flags)?;
    Ok(NodeSettings {
        name,
        storage: Storage::Dir(dir),
        peer_advertise: peer_advertise_addrs(flags, listed, &peer_listen, bootstraps)?,
        peer_listen,
        // With a list, the node would ask to be admitted. In etcd only `member add` admits and decides the role.
        initial_cluster: if bootstraps || is_member { list } else { Vec::new() },
        initial_state,
        join: Vec::new(),
        force_new_cluster: flags.parsed("force-new-cluster", go::boolean)?,
        dialect: None,
    })
}

/// etcd uses discovery only for its first start, and installations keep the flags.
pub(super) fn discard_discovery(flags: &mut FlagValues) {
    if Migration::is_etcd_directory(&node_files_in(&data_dir(flags))) {
        for name in ["discovery", "discovery-srv", "discovery-endpoints", "discovery-token"] {
            flags.discard(name, "the members are those in the data");
        }
    }
}

fn data_dir(flags: &FlagValues) -> PathBuf {
    let default = || format!("{}.etcd", flags.text("name")).into();
    resolve_data_dir(flags.get("data-dir").map_or_else(default, PathBuf::from))
}

/// The cluster token, if set. etcd checks none when a node is added, and Quorate accepts its default then.
pub(super) fn token(flags: &FlagValues, state: InitialState) -> Option<&str> {
    let token = flags.get("initial-cluster-token")?;
    Some(if token == "etcd-cluster" || state == InitialState::Existing { DEFAULT_TOKEN } else { token })
}

/// A node that has only waited to join has data too, but none of these files.
fn has_cluster(dir: &Path) -> bool {
    [bootstrap::FILE_NAME, bootstrap::FORMER_FILE_NAME, admission::FILE_NAME].iter().any(|name| dir.join(name).exists())
}

/// A member is listed once per URL. `member add` prints no name for another member that has not started.
fn initial_cluster(flags: &FlagValues) -> ConfigResult<Vec<(String, Address)>> {
    let mut list: Vec<(String, Address)> = Vec::new();
    for entry in flags.list("initial-cluster").filter(|entry| !entry.starts_with('=')) {
        let bad = |why: &str| flags.invalid("initial-cluster", &format!("{entry:?}: {why}"));
        let named = entry.split_once('=').filter(|(name, _)| is_name(name.trim()));
        let (name, url) = named.ok_or_else(|| bad("write name=http://host:port"))?;
        if SocketUrl::matches(url) {
            return Err(bad(NO_PEER_SOCKETS));
        }
        let url = url.parse::<Url>().map_err(|error| bad(&error.to_string()))?.address.dialled();
        if list.iter().any(|(_, listed)| *listed == url) {
            return Err(bad("the URL is in the list twice; remove one of them"));
        }
        list.push((name.trim().to_owned(), url));
    }
    list.sort();
    Ok(list)
}

/// Test fixtures start a single node on port 0. No other host can know that port.
fn peer_listen_addrs(flags: &FlagValues) -> ConfigResult<Vec<Address>> {
    match flags.peer_addresses("listen-peer-urls")?.as_slice() {
        [only] if only.port() == 0 => Ok(vec![only.dialled()]),
        urls if urls.iter().any(|url| url.port() == 0) => {
            Err(flags.invalid("listen-peer-urls", "in a list, write ports other than 0"))
        }
        urls => Ok(urls.to_vec()),
    }
}

/// The addresses that peers dial. etcd lets a node advertise `0.0.0.0`, which resolves to loopback.
fn peer_advertise_addrs(
    flags: &mut FlagValues,
    listed: Vec<Address>,
    listen: &[Address],
    bootstraps: bool,
) -> ConfigResult<Vec<Address>> {
    let explicit: Vec<_> = flags.peer_addresses("initial-advertise-peer-urls")?.iter().map(Address::dialled).collect();
    match (explicit.is_empty(), listed.is_empty()) {
        (true, true) => Ok(listen.iter().map(reachable).collect()),
        (true, false) => Ok(listed),
        // etcd accepts a name in one place and its address in the other.
        (false, false) if bootstraps && explicit != listed => {
            let why = "--initial-cluster has other URLs for this node, and the cluster is bootstrapped with those";
            flags.ignore(flags.source("initial-advertise-peer-urls"), why);
            Ok(listed)
        }
        (false, _) => Ok(explicit),
    }
}

fn reachable(listen: &Address) -> Address {
    let here = listen.is_wildcard().then(|| Address::of_this_host(listen.port()));
    here.flatten().unwrap_or_else(|| listen.dialled())
}
