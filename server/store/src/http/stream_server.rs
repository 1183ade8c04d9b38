//! The HTTP server on byte streams that the caller accepts. The simulator runs it over its own network.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join};
use quorate::Node;
use quorate_kv::Limits;

use super::connection_limit::ConnectionLimit;
use super::socket::{ByteStream, ClientSocket};
use super::{CONNECTIONS_MAX, HostPolicy, HttpServer, Routes};
use crate::api::etcd::message_bytes_max;
use crate::api::router;
use crate::observability::metrics::{MetricsExporter, RouteSet};
use crate::observability::request_log::RequestLog;
use crate::service::memory::{MemoryKind, MemoryPool};
use crate::service::{Service, StoreOptions};

/// Serves both APIs over HTTP/1.1 and HTTP/2, with admission control, and without TLS. Clones share the server.
#[derive(Clone)]
pub struct StreamServer {
    http: Arc<HttpServer>,
    routes: Routes,
}

impl fmt::Debug for StreamServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StreamServer")
    }
}

impl StreamServer {
    /// Also returns the background tasks, which never end.
    pub fn new(node: Node, options: StoreOptions) -> (Self, BoxFuture<'static, ()>) {
        let pool = MemoryPool::for_limit(options.budgets.memory_bytes);
        let request_log = RequestLog::new(node.name(), Duration::ZERO);
        let store = Service::with_memory(node, options, &pool);
        let (router, methods) = router(store.clone(), Limits::default());
        let counter = MetricsExporter::new(store.clone(), None).layer(RouteSet::Native);
        let limit = ConnectionLimit::new(CONNECTIONS_MAX as usize, pool, message_bytes_max(&options));
        let http = HttpServer::with_limit(limit, HostPolicy::default(), request_log);
        let tasks = join(store.run_leader_tasks(), http.clone().run_ticker()).map(drop).boxed();
        (Self { http, routes: Routes::with_grpc(router, methods, counter) }, tasks)
    }

    /// Serves a connection until it closes.
    pub fn serve(&self, stream: Box<dyn ByteStream>, address: SocketAddr) -> BoxFuture<'static, ()> {
        let Self { http, routes } = self.clone();
        Box::pin(async move {
            let permit = http.limit.acquire(0, address).await;
            let socket = std::future::ready(Some(ClientSocket::other(stream)));
            http.serve_socket(socket, &permit, &http.hosts, move || routes.clone()).await;
        })
    }

    /// The memory that clients have reserved, in bytes.
    pub fn reserved_bytes(&self) -> usize {
        MemoryKind::ALL.into_iter().map(|kind| self.http.limit.pool.stats(kind).used_bytes).sum()
    }
}
