//! Both ends of a remote client's connections: the production server and client, over the simulated network.

use std::io;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use openraft_rt::AsyncRuntime;
use quorate::Node;
use quorate::inside::net::{Listener, Net};
use quorate_sim::hosted::{API_PORT, RemoteClient};
use quorate_sim::platform::{SimNet, SimPlatform, SimRuntime, SimStream, socket_address};
use quorate_store::Store;
use quorate_store::inside::{ClientStream, Dialer, StoreOptions, StreamServer};

/// Serves the API of a node until its process ends.
pub(crate) async fn serve(node: Node<SimPlatform>, net: SimNet) {
    let mut listener = net.listen(&format!("0.0.0.0:{API_PORT}")).await.expect("a process starts one node");
    let (server, background) = StreamServer::new(node.erase(), StoreOptions::default());
    drop(SimRuntime::spawn(background));
    while let Ok((read, write, peer)) = listener.accept().await {
        let stream = SimStream::new(read, write);
        drop(SimRuntime::spawn(server.serve(Box::new(stream), socket_address(&peer))));
    }
}

/// The handle of a remote client. Like that of a node, it exists before the cluster serves.
pub(crate) async fn connect(client: &RemoteClient) -> Store {
    let endpoints = client.addresses.iter().map(|address| format!("http://{address}"));
    let dialer = Arc::new(SimDialer(client.net.clone()));
    let connecting = Store::connect(endpoints).name(client.name.clone()).dialer(dialer).lazy();
    connecting.await.expect("the endpoints are valid, and none is contacted yet")
}

struct SimDialer(SimNet);

impl Dialer for SimDialer {
    fn dial(&self, address: &str) -> BoxFuture<'static, io::Result<Box<dyn ClientStream>>> {
        let net = self.0.clone();
        let address = address.to_owned();
        Box::pin(async move {
            let resolved = net.resolve(&address).await?;
            let (read, write) = net.connect(resolved.first().ok_or(io::ErrorKind::NotFound)?).await?;
            Ok(Box::new(SimStream::new(read, write)) as Box<dyn ClientStream>)
        })
    }
}
