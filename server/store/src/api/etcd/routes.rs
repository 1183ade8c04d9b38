//! Registers each handler as a gRPC route and as gateway routes, behind an interceptor for authorization and auditing.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use openraft_rt::AsyncRuntime;
use prost::Message;
use quorate::inside::Runtime;
use quorate_kv::json::{self, Json};
use tonic::Status;

use super::method::{
    AcceptedStream, CallHead, CallMetadata, EncodedRequest, GrpcMethod, MessageStream, MethodHandler, RequestFuture,
    UnaryResponse, WireFormat,
};
use super::protobuf::GrpcMethods;
use super::status::{no_leader, panicked};
use super::{gateway, protobuf};
use crate::service::memory::Reserved;
use crate::service::origin::ClientOrigin;
use crate::service::{Authz, Error, RequestPhase, RootCheck, Service};

/// Requires the role root, which the service checks in the state that it reads or changes.
pub(super) const ADMIN: Authz = Authz::Root(RootCheck::Service);
/// How much a request may exceed the write limit, as in etcd.
const OVERHEAD_BYTES: usize = 512 << 10;
/// The size limit of unauthenticated requests.
const PUBLIC_BYTES_MAX: usize = 8 << 10;
/// How long a call that requires a leader waits for an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The methods that a learner serves. `Range` and `RangeStream` decide per request.
const LEARNER_METHODS: [&str; 7] = [
    "etcdserverpb.KV/Range",
    "etcdserverpb.KV/RangeStream",
    "etcdserverpb.Maintenance/Status",
    "etcdserverpb.Maintenance/Snapshot",
    "etcdserverpb.Maintenance/Defragment",
    "grpc.health.v1.Health/Check",
    "grpc.health.v1.Health/Watch",
];

/// The method whose stream opens for any caller. As in etcd, it rejects the single requests of a caller that is not
/// authenticated: clients authenticate again only after such a response.
const WATCH_METHOD: &str = "etcdserverpb.Watch/Watch";

/// A request or a response.
pub(super) trait ApiMessage: Message + Json + Default + 'static {}

impl<T: Message + Json + Default + 'static> ApiMessage for T {}

/// A handler's result: a response, with its memory reservation if it may be large.
pub(super) trait IntoReserved: Send + 'static {
    fn reserved(self) -> Reserved<impl ApiMessage>;
}

impl<T: ApiMessage> IntoReserved for T {
    fn reserved(self) -> Reserved<impl ApiMessage> {
        Reserved::<T>::from(self)
    }
}

impl<T: ApiMessage> IntoReserved for Reserved<T> {
    fn reserved(self) -> Reserved<impl ApiMessage> {
        self
    }
}

/// A unary handler's result.
pub(super) trait IntoUnary: Send + 'static {
    fn respond(self, format: WireFormat) -> impl Future<Output = Result<UnaryResponse, Status>> + Send;
}

impl<T: IntoReserved> IntoUnary for T {
    async fn respond(self, format: WireFormat) -> Result<UnaryResponse, Status> {
        format.encode(self.reserved()).await.map(UnaryResponse::Whole)
    }
}

/// A router builder. Each method has a `name` in the current service, gateway `paths` below `/v3/`, and the `authz`
/// that it requires.
pub(super) struct GrpcRoutes {
    store: Service,
    service: &'static str,
    router: Router,
    methods: GrpcMethods,
}

impl GrpcRoutes {
    pub(super) fn new(store: Service) -> Self {
        let router = Router::new().route("/v3/{*unknown}", post(gateway::unknown));
        Self { store, service: "", router, methods: GrpcMethods(BTreeMap::new()) }
    }

    pub(super) fn service(self, service: &'static str) -> Self {
        Self { service, router: self.router.route(&format!("/{service}/{{unknown}}"), post(protobuf::unknown)), ..self }
    }

    /// Adds a method with one request and one response.
    pub(super) fn unary<Q: ApiMessage, A: IntoReserved, F: Future<Output = Result<A, Error>> + Send + 'static>(
        self,
        name: &str,
        paths: &[&str],
        authz: Authz,
        handler: fn(Service, Q) -> F,
    ) -> Self {
        self.unary_by_format(name, paths, authz, move |store, request, _| handler(store, request))
    }

    /// Like [`Self::unary`], for a handler that needs to know the wire format.
    pub(super) fn unary_by_format<
        Q: ApiMessage,
        A: IntoUnary,
        F: Future<Output = Result<A, Error>> + Send + 'static,
    >(
        self,
        name: &str,
        paths: &[&str],
        authz: Authz,
        handler: impl Fn(Service, Q, WireFormat) -> F + Copy + Send + Sync + 'static,
    ) -> Self {
        let interceptor = self.interceptor(name, authz);
        let is_txn = name == "Txn";
        let call = move |head: CallHead, request: RequestFuture| {
            let interceptor = interceptor.clone();
            let format = head.format;
            let responded = async move {
                let (store, metadata) = interceptor.authorize(head).await?;
                let encoded = request.await?;
                let Reserved { value: request, memory } =
                    store.decode(encoded.decoded_bytes(is_txn), || encoded.decode::<Q>()).await?;
                // Other requests are small once decoded, and some wait for hours.
                let request = request?;
                let _memory = memory.filter(|_| is_txn);
                let entry =
                    interceptor.is_audited().then(|| store.start_audit(&interceptor.name, &json::text(&request)));
                let responded = handler(store, request, format).await;
                if let Some(entry) = entry {
                    entry.finish(responded.as_ref().err().map(ToString::to_string));
                }
                responded.map_err(|error| metadata.status(error))?.respond(format).await
            };
            responded.boxed()
        };
        self.add(name, paths, authz, MethodHandler::Unary(Box::new(call)))
    }

    /// Adds a method with one request and a stream of responses.
    pub(super) fn server_streaming<
        Q: ApiMessage,
        A: IntoReserved,
        S: Stream<Item = Result<A, Status>> + Send + 'static,
    >(
        self,
        name: &str,
        paths: &[&str],
        authz: Authz,
        handler: fn(Service, Q) -> S,
    ) -> Self {
        self.streaming(name, paths, authz, move |store, _, mut requests: MessageStream<Q>| {
            let responses =
                async move { Ok::<_, Status>(handler(store, requests.try_next().await?.unwrap_or_default())) };
            stream::once(responses).try_flatten()
        })
    }

    /// Adds a bidirectional streaming method.
    pub(super) fn streaming<Q: ApiMessage, A: IntoReserved, S: Stream<Item = Result<A, Status>> + Send + 'static>(
        self,
        name: &str,
        paths: &[&str],
        authz: Authz,
        handler: impl Fn(Service, CallMetadata, MessageStream<Q>) -> S + Copy + Send + Sync + 'static,
    ) -> Self {
        let interceptor = self.interceptor(name, authz);
        let call = move |head: CallHead| {
            let interceptor = interceptor.clone();
            let format = head.format;
            let accepted = async move {
                let (store, metadata) = interceptor.authorize(head).await?;
                if interceptor.is_audited() {
                    store.start_audit(&interceptor.name, "").finish(None);
                }
                let encode = move |response: A| async move { Ok(format.encode(response.reserved()).await?.bytes) };
                let serve = move |requests: MessageStream<EncodedRequest>| {
                    let requests = requests.map(|request| request?.decode_small()).boxed();
                    let responses = AssertUnwindSafe(handler(store, metadata, requests).and_then(encode));
                    responses.catch_unwind().map(|response| response.unwrap_or_else(|_| Err(panicked()))).boxed()
                };
                Ok(AcceptedStream { is_denied: metadata.denial.is_some(), serve: Box::new(serve) })
            };
            accepted.boxed()
        };
        self.add(name, paths, authz, MethodHandler::Streaming(Box::new(call)))
    }

    pub(super) fn finish(self) -> (Router, GrpcMethods) {
        (self.router, self.methods)
    }

    fn interceptor(&self, name: &str, authz: Authz) -> Arc<Interceptor> {
        let name = format!("{}/{name}", self.service);
        let allows_learner = LEARNER_METHODS.contains(&&*name);
        Arc::new(Interceptor { store: self.store.clone(), name, authz, allows_learner })
    }

    fn add(mut self, name: &str, paths: &[&str], authz: Authz, handler: MethodHandler) -> Self {
        let bytes_max = match authz {
            Authz::Public => PUBLIC_BYTES_MAX,
            _ => self.store.options().request_bytes_max.saturating_add(OVERHEAD_BYTES),
        };
        let grpc_path = format!("/{}/{name}", self.service);
        let method = Arc::new(GrpcMethod { handler, bytes_max });
        self.methods.0.insert(grpc_path.clone(), method.clone());
        Self { router: route(self.router, &grpc_path, paths, method), ..self }
    }
}

fn route(mut router: Router, grpc_path: &str, paths: &[&str], method: Arc<GrpcMethod>) -> Router {
    // Older clients default to /v3beta.
    for path in paths.iter().flat_map(|path| [format!("/v3/{path}"), format!("/v3beta/{path}")]) {
        let method = method.clone();
        router = router.route(&path, post(move |request| gateway::serve(method, request)));
    }
    router.route(grpc_path, post(move |request| protobuf::serve(method, ClientOrigin::of(&request), request)))
}

/// The checks before every call: a known leader if required, authorization, and the learner restriction.
struct Interceptor {
    store: Service,
    name: String,
    authz: Authz,
    allows_learner: bool,
}

impl Interceptor {
    async fn authorize(&self, head: CallHead) -> Result<(Service, CallMetadata), Status> {
        let CallHead { mut metadata, credentials, origin, .. } = head;
        let node = self.store.node();
        if metadata.needs_leader && !node.has_leader() {
            let _timer = self.store.timer(RequestPhase::Leader);
            let has_leader = async {
                while !node.has_leader() {
                    Runtime::sleep(POLL_INTERVAL).await;
                }
            };
            Box::pin(Runtime::timeout(LEADER_TIMEOUT, has_leader)).await.map_err(|_| no_leader())?;
        }
        let store = match self.store.authorize(self.authz, &self.name, credentials, origin).await {
            Err(Error::Permission(why)) if self.name == WATCH_METHOD => {
                metadata.denial = Some(why);
                return Ok((self.store.anonymous(), metadata));
            }
            store => store?,
        };
        if !self.allows_learner {
            store.check_not_learner().await.map_err(|error| metadata.status(error))?;
        }
        Ok((store, metadata))
    }

    /// `Auth` requests contain passwords. The service audits those changes itself.
    fn is_audited(&self) -> bool {
        matches!(self.authz, Authz::Root(_)) && self.store.is_audited() && !self.name.starts_with("etcdserverpb.Auth/")
    }
}
