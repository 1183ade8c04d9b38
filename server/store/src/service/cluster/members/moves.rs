//! Lets `etcdctl member update` take effect, although peers normally dial the addresses that a node advertises.

use std::io;

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;

use super::{MemberInfo, MemberTable};
use crate::service::Service;
use crate::util::url::Url;

/// What this node has last tried to store as its own peer addresses.
#[derive(Default)]
pub(crate) struct OwnAddrs {
    addrs: Vec<String>,
    has_failed: bool,
}

impl OwnAddrs {
    /// Whether the write is to be retried.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed
    }
}

impl Service {
    /// A step of every node's maintenance.
    pub(crate) async fn follow_member_updates(&self, table: MemberTable, own: &mut OwnAddrs) {
        for info in table.list() {
            let Some(node) = info.node else { continue };
            let addrs = dialled_addrs(&info);
            if node != self.node.node_id() {
                if table.membership.members.get(&node).is_some_and(|member| member.peer_addrs != addrs) {
                    self.node.add_peer_hint(node, &addrs);
                }
                continue;
            }
            // The state of a node that has not caught up may have older addresses than its file.
            if (own.addrs != addrs || own.has_failed) && self.node.health().ready.is_ok() {
                let failure = self.store_peer_addrs(&info).await.err();
                if let Some(error) = failure.as_ref().filter(|_| !own.has_failed) {
                    tracing::warn!("cannot store the peer addresses of this node, which keeps trying: {error}");
                }
                *own = OwnAddrs { addrs, has_failed: failure.is_some() };
            }
        }
    }

    /// Stores the URLs of this node's own member, for its next start.
    pub(super) async fn store_peer_addrs(&self, own: &MemberInfo) -> io::Result<()> {
        let addrs = dialled_addrs(own);
        if addrs.is_empty() || self.host().is_none() {
            return Ok(());
        }
        let store = self.clone();
        let update = move || store.host().map_or(Ok(()), |host| host.update_peer_addrs(&addrs));
        Runtime::spawn_blocking(update).await?
    }
}

fn dialled_addrs(info: &MemberInfo) -> Vec<String> {
    let urls = info.peer_urls.iter().filter_map(|url| url.parse::<Url>().ok());
    urls.map(|url| url.address.dialled().to_string()).collect()
}
