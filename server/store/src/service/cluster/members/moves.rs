//! Lets `etcdctl member update` take effect, although peers normally dial the addresses that a node advertises.

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;

use super::MemberTable;
use crate::service::Service;
use crate::util::url::Url;

impl Service {
    /// A step of every node's maintenance. `stored` has the addresses that this node has last stored as its own.
    pub(crate) async fn follow_member_updates(&self, table: MemberTable, stored: &mut Vec<String>) {
        for info in table.list() {
            let Some(node) = info.node else { continue };
            let urls = info.peer_urls.iter().filter_map(|url| url.parse::<Url>().ok());
            let addrs: Vec<_> = urls.map(|url| url.address.dialled().to_string()).collect();
            if node != self.node.node_id() {
                if table.membership.members.get(&node).is_some_and(|member| member.peer_addrs != addrs) {
                    self.node.add_peer_hint(node, &addrs);
                }
            } else if *stored != addrs && !addrs.is_empty() && self.host().is_some() {
                // The state of a node that has not caught up may have older addresses than its file.
                if self.node.health().ready.is_ok() {
                    self.store_peer_addrs(addrs.clone()).await;
                    *stored = addrs;
                }
            }
        }
    }

    async fn store_peer_addrs(&self, addrs: Vec<String>) {
        let store = self.clone();
        let updated = Runtime::spawn_blocking(move || store.host().map(|host| host.update_peer_addrs(&addrs)));
        if let Ok(Some(Err(error))) = updated.await {
            tracing::warn!("cannot store the peer addresses of this node: {error}");
        }
    }
}
