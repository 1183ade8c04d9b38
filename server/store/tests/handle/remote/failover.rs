//! A client whose server fails.

use quorate_store::{Error, Lock, Op, Store, Txn, Watch};

use super::proxy::{Loss, Proxy};
use crate::conformance::Server;
use crate::{LONG, within};

/// A client with a proxy for each server, which show the server that it uses.
pub struct Failover {
    proxies: Vec<Proxy>,
    client: Store,
    watch: Watch,
    lock: Lock,
}

impl Failover {
    /// The client holds a lock, and has a watch that has delivered an event.
    pub async fn new(urls: &[String]) -> Result<Self, Error> {
        let mut proxies = Vec::new();
        for url in urls {
            proxies.push(Proxy::start(url).await);
        }
        let client = Store::connect(proxies.iter().map(|proxy| &proxy.url)).await?;
        let lock = client.lock("failover-lock", LONG).await?;
        let mut watch = client.watch("failover").await?;
        let revision = client.put("failover", "before").await?;
        assert_eq!(within(watch.next_event()).await?.revision(), revision);
        Ok(Self { proxies, client, watch, lock })
    }

    /// The position of the server in use.
    pub fn current(&self) -> usize {
        let used = self.proxies.iter().enumerate().max_by_key(|(_, proxy)| proxy.last_accepted());
        used.expect("there are servers").0
    }

    pub fn make_black_hole(&self) {
        self.proxies[self.current()].lose(Loss::Everything);
    }

    /// Every request succeeds at its first call.
    pub async fn assert_continues(mut self, server: Server) -> Result<(), Error> {
        if server == Server::Etcd {
            // A write that is sent to the failed server would be unknown.
            self.client.get("failover").await?;
        }
        for _ in 0..2 {
            let fenced = Txn::new().when(self.lock.held()).then(Op::put("failover", "after"));
            let written = self.client.txn(fenced).await?;
            assert!(written.succeeded);
            assert_eq!(within(self.watch.next_event()).await?.revision(), written.revision);
        }
        assert_eq!(self.client.get("failover").await?.map(|entry| entry.version), Some(3));
        assert_eq!(self.client.renew_lease(self.lock.lease().id()).await?, LONG);
        self.client.delete("failover").await?;
        self.lock.unlock().await
    }
}
