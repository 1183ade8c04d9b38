//! The initial cluster of a migration: etcd's voters, with the names and addresses in its data.

use std::collections::BTreeMap;

use quorate::InitialCluster;
use quorate_core::bootstrap::DEFAULT_TOKEN;
use quorate_kv::etcd::{EtcdError, EtcdMember, EtcdResult, MemberData};

use crate::util::url::Url;

/// The nodes that take part in a migration.
pub(crate) struct Voters {
    pub(crate) list: InitialCluster,
    /// This node's name in the list; `None` for a learner.
    pub(crate) listed_name: Option<String>,
    pub(crate) own_addrs: Vec<String>,
}

impl Voters {
    /// `name` is the value of `--name`. As in etcd, it replaces the name in the data.
    pub(crate) fn of(data: &MemberData, name: &str) -> EtcdResult<Self> {
        Self::check(data, name).map_err(EtcdError::Unsupported)
    }

    fn check(data: &MemberData, name: &str) -> Result<Self, String> {
        let own = data.own().ok_or("etcd has removed this member; move the directory away")?;
        if data.members().any(|other| other.id != own.id && other.name == name) {
            return Err(format!("another member of etcd is named {name:?}; start this node with --name {}", own.name));
        }
        let mut members = BTreeMap::new();
        let mut unstarted = 0;
        for member in data.members().filter(|member| !member.is_learner) {
            if member.name.is_empty() {
                // Without one voter, every quorum of etcd still includes a migrated node, and a sealed one.
                unstarted += 1;
                if unstarted > 1 || member.id == own.id {
                    let id = member.id;
                    return Err(format!("etcd's member {id:x} has never started; start or remove it in etcd"));
                }
            } else if members.insert(member.name.clone(), addrs_of(member)?).is_some() {
                let name = &member.name;
                return Err(format!("two members of etcd are named {name:?}; restart one of them with another --name"));
            }
        }
        let own_addrs = addrs_of(own)?;
        let mut listed_name = (!own.is_learner).then(|| own.name.clone());
        // Other voters know only the name in the data, so the node is renamed after the bootstrap, unless it is alone.
        if members.len() == 1 && listed_name.is_some() {
            members = BTreeMap::from([(name.to_owned(), own_addrs.clone())]);
            listed_name = Some(name.to_owned());
        }
        Ok(Self { list: InitialCluster { token: DEFAULT_TOKEN.to_owned(), members }, listed_name, own_addrs })
    }
}

fn addrs_of(member: &EtcdMember) -> Result<Vec<String>, String> {
    let addr = |url: &String| match url.parse::<Url>() {
        Ok(url) => Ok(url.address.dialled().to_string()),
        Err(why) => Err(format!("etcd's member {:?} has the peer URL {url:?}: {why}; update it in etcd", member.name)),
    };
    member.peer_urls.iter().map(addr).collect()
}
