//! Lets `etcdctl member update` take effect, although peers normally dial the addresses that a node advertises.

use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;

use super::{MemberInfo, MemberTable};
use crate::service::Service;
use crate::util::url::Url;

impl Service {
    /// A step of every node's maintenance. `stored` has the addresses that this node has last stored as its own.
    pub(crate) async fn follow_member_updates(&self, table: MemberTable, stored: &mut Vec<String>) {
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
            if *stored != addrs && self.node.health().ready.is_ok() {
                self.store_peer_addrs(&info).await;
                *stored = addrs;
            }
        }
    }

    /// Stores the URLs of this node's own member, for its next start.
    pub(super) async fn store_peer_addrs(&self, own: &MemberInfo) {
        let addrs = dialled_addrs(own);
        if addrs.is_empty() || self.host().is_none() {
            return;
        }
        let store = self.clone();
        let updated = Runtime::spawn_blocking(move || store.host().map(|host| host.update_peer_addrs(&addrs)));
        if let Ok(Some(Err(error))) = updated.await {
            tracing::warn!("cannot store the peer addresses of this node: {error}");
        }
    }
}

fn dialled_addrs(info: &MemberInfo) -> Vec<String> {
    let urls = info.peer_urls.iter().filter_map(|url| url.parse::<Url>().ok());
    urls.map(|url| url.address.dialled().to_string()).collect()
}
