//! Makes routes of the functions that answer: one for gRPC, and those of the gateway.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use openraft_rt::AsyncRuntime;
use prost::Message;
use quorate::inside::Platform;
use quorate_kv::json::{self, Json};
use tonic::Status;

use super::method::{Calls, Encoded, Format, Head, Messages, Metadata, Method, Unary, Unread};
use super::status::{no_leader, panicked};
use super::{gateway, protobuf};
use crate::memory::Reserved;
use crate::service::{Error, Part, Right, Store};

/// So much longer than the longest write a request may be: as etcd has it.
const OVERHEAD_BYTES: usize = 512 << 10;
/// The longest request of those who need not log in.
const OPEN_BYTES_MAX: usize = 8 << 10;
/// So long a client that needs a leader waits for one to be elected.
const ELECTED_WITHIN: Duration = Duration::from_secs(2);
const LOOKS_EVERY: Duration = Duration::from_millis(50);
/// What also a learner answers. `Range` and `RangeStream` decide by their request.
const OF_LEARNERS: [&str; 7] = [
    "etcdserverpb.KV/Range",
    "etcdserverpb.KV/RangeStream",
    "etcdserverpb.Maintenance/Status",
    "etcdserverpb.Maintenance/Snapshot",
    "etcdserverpb.Maintenance/Defragment",
    "grpc.health.v1.Health/Check",
    "grpc.health.v1.Health/Watch",
];

/// A request or an answer.
pub(super) trait Typed: Message + Json + Default + 'static {}

impl<T: Message + Json + Default + 'static> Typed for T {}

/// What a method returns: a response, with the memory that is reserved for it if it may be large.
pub(super) trait Reply: Send + 'static {
    fn reserved(self) -> Reserved<impl Typed>;
}

impl<T: Typed> Reply for T {
    fn reserved(self) -> Reserved<impl Typed> {
        Reserved::<T>::from(self)
    }
}

impl<T: Typed> Reply for Reserved<T> {
    fn reserved(self) -> Reserved<impl Typed> {
        self
    }
}

/// What a unary method returns.
pub(super) trait Respond: Send + 'static {
    fn respond<P: Platform>(self, format: Format) -> impl Future<Output = Result<Unary, Status>> + Send;
}

impl<T: Reply> Respond for T {
    async fn respond<P: Platform>(self, format: Format) -> Result<Unary, Status> {
        format.encode::<P>(self.reserved()).await.map(Unary::Whole)
    }
}

/// The routes so far. Each method has a `name` in the service that was begun last, `paths` below `/v3/`, and the `right` that it needs.
pub(super) struct Routes<P: Platform> {
    store: Store<P>,
    service: &'static str,
    router: Router,
}

impl<P: Platform> Routes<P> {
    pub(super) fn new(store: Store<P>) -> Self {
        Self { store, service: "", router: Router::new().route("/v3/{*unknown}", post(gateway::unknown)) }
    }

    pub(super) fn service(self, service: &'static str) -> Self {
        Self { service, router: self.router.route(&format!("/{service}/{{unknown}}"), post(protobuf::unknown)), ..self }
    }

    /// A method with one request and one answer.
    pub(super) fn unary<Q: Typed, A: Reply, F>(
        self,
        name: &str,
        paths: &[&str],
        right: Right,
        answer: fn(Store<P>, Q) -> F,
    ) -> Self
    where
        F: Future<Output = Result<A, Error>> + Send + 'static,
    {
        self.unary_by_format(name, paths, right, move |store, request, _| answer(store, request))
    }

    /// The same for a method that has to know how its response is encoded.
    pub(super) fn unary_by_format<Q: Typed, A: Respond, F>(
        self,
        name: &str,
        paths: &[&str],
        right: Right,
        answer: impl Fn(Store<P>, Q, Format) -> F + Copy + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<A, Error>> + Send + 'static,
    {
        let (gate, is_txn) = (self.gate(name, right), name == "Txn");
        let call = move |head: Head, request: Unread| {
            let (gate, metadata, format) = (gate.clone(), head.metadata, head.format);
            let answered = async move {
                let store = gate.pass(head).await?;
                let encoded = request.await?;
                let Reserved { value: request, memory } =
                    store.decode(encoded.decoded_bytes(is_txn), || encoded.decode::<Q>()).await?;
                // Other requests are small once they are decoded, and some wait for hours.
                let (request, _memory) = (request?, memory.filter(|_| is_txn));
                let entry = gate.is_audited().then(|| store.audit_begin(&gate.name, &json::text(&request)));
                let answered = answer(store, request, format).await;
                if let Some(entry) = entry {
                    entry.end(answered.as_ref().err().map(ToString::to_string));
                }
                answered.map_err(|error| metadata.status(error))?.respond::<P>(format).await
            };
            answered.boxed()
        };
        self.add(name, paths, right, Calls::Unary(Box::new(call)))
    }

    /// A method with one request and a stream of answers.
    pub(super) fn answers<Q: Typed, A: Reply, S>(
        self,
        name: &str,
        paths: &[&str],
        right: Right,
        answer: fn(Store<P>, Q) -> S,
    ) -> Self
    where
        S: Stream<Item = Result<A, Status>> + Send + 'static,
    {
        self.streaming(name, paths, right, move |store, _, mut requests: Messages<Q>| {
            let answers = async move { Ok::<_, Status>(answer(store, requests.try_next().await?.unwrap_or_default())) };
            stream::once(answers).try_flatten()
        })
    }

    /// A method with a stream of requests and a stream of answers.
    pub(super) fn streaming<Q: Typed, A: Reply, S>(
        self,
        name: &str,
        paths: &[&str],
        right: Right,
        answer: impl Fn(Store<P>, Metadata, Messages<Q>) -> S + Copy + Send + Sync + 'static,
    ) -> Self
    where
        S: Stream<Item = Result<A, Status>> + Send + 'static,
    {
        let gate = self.gate(name, right);
        let call = move |head: Head, requests: Messages<Encoded>| {
            let (gate, requests) = (gate.clone(), requests.map(|request| request?.decode_small()).boxed());
            let answers = async move {
                let (metadata, format, store) = (head.metadata, head.format, gate.pass(head).await?);
                if gate.is_audited() {
                    store.audit_begin(&gate.name, "").end(None);
                }
                let encode = move |reply: A| async move { Ok(format.encode::<P>(reply.reserved()).await?.bytes) };
                let responses = AssertUnwindSafe(answer(store, metadata, requests).and_then(encode)).catch_unwind();
                Ok(responses.map(|response| response.unwrap_or_else(|_| Err(panicked()))).boxed())
            };
            answers.boxed()
        };
        self.add(name, paths, right, Calls::Streaming(Box::new(call)))
    }

    pub(super) fn finish(self) -> Router {
        self.router
    }

    fn gate(&self, name: &str, right: Right) -> Arc<Gate<P>> {
        let name = format!("{}/{name}", self.service);
        Arc::new(Gate { store: self.store.clone(), is_of_learners: OF_LEARNERS.contains(&&*name), name, right })
    }

    fn add(self, name: &str, paths: &[&str], right: Right, calls: Calls) -> Self {
        let bytes_max = match right {
            Right::Open => OPEN_BYTES_MAX,
            _ => self.store.options().request_bytes_max.saturating_add(OVERHEAD_BYTES),
        };
        Self {
            router: route(self.router, &format!("/{}/{name}", self.service), paths, Method { calls, bytes_max }),
            ..self
        }
    }
}

fn route(mut router: Router, grpc_path: &str, paths: &[&str], method: Method) -> Router {
    let method = Arc::new(method);
    // Older clients have the second as their default.
    for path in paths.iter().flat_map(|path| [format!("/v3/{path}"), format!("/v3beta/{path}")]) {
        let method = method.clone();
        router = router.route(&path, post(move |request| gateway::serve(method, request)));
    }
    router.route(grpc_path, post(move |request| protobuf::serve(method, request)))
}

/// What every call has to pass.
struct Gate<P: Platform> {
    store: Store<P>,
    name: String,
    right: Right,
    is_of_learners: bool,
}

impl<P: Platform> Gate<P> {
    async fn pass(&self, Head { metadata, credentials, origin, .. }: Head) -> Result<Store<P>, Status> {
        let node = self.store.node();
        if metadata.needs_leader && !node.is_led() {
            let _timer = self.store.timer(Part::Leader);
            let led = async {
                while !node.is_led() {
                    P::Runtime::sleep(LOOKS_EVERY).await;
                }
            };
            P::Runtime::timeout(ELECTED_WITHIN, led).await.map_err(|_| no_leader())?;
        }
        let store = self.store.admit(self.right, &self.name, credentials, origin).await?;
        if !self.is_of_learners {
            store.check_not_learner().await.map_err(|error| metadata.status(error))?;
        }
        Ok(store)
    }

    /// The requests of `Auth` have passwords. The service notes what they change.
    fn is_audited(&self) -> bool {
        matches!(self.right, Right::Root(_)) && self.store.is_audited() && !self.name.starts_with("etcdserverpb.Auth/")
    }
}
