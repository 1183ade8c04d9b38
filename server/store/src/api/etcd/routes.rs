//! Registers each handler as a gRPC route and as gateway routes, behind an interceptor for authorization and auditing.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use openraft_rt::{AsyncRuntime, Instant};
use quorate::inside::{Moment, Runtime};
use tonic::{Code, Status};

use super::handler::{ApiMessage, IntoReserved, StreamHandler, TypedCall, UnaryHandler, UnaryOutput};
use super::method::{
    AcceptedStream, CallHead, CallMetadata, EncodedRequest, GrpcMethod, MessageStream, MethodHandler, RequestFuture,
    UnaryResponse, WireFormat,
};
use super::protobuf::GrpcMethods;
use super::status::{no_leader, panicked};
use super::{gateway, protobuf};
use crate::service::memory::Reserved;
use crate::service::origin::ClientOrigin;
use crate::service::{Authz, Error, READ_ONLY_TXN, RequestPhase, RequestType, RootCheck, Service, StoreOptions};
use crate::tuning::REJECTION;

/// Requires the role root, which the service checks in the state that it reads or changes.
pub(super) const ADMIN: Authz = Authz::Root(RootCheck::Service);
/// How much a request may exceed the write limit, as in etcd.
const OVERHEAD_BYTES: usize = 512 << 10;
/// The size limit of unauthenticated requests.
const PUBLIC_BYTES_MAX: usize = 8 << 10;
/// The interval between checks for a leader.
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

/// The size limit of a request in any encoding. base64 encodes three bytes as four.
pub(crate) fn message_bytes_max(options: &StoreOptions) -> usize {
    (options.request_bytes_max.saturating_add(OVERHEAD_BYTES) / 3).saturating_mul(4)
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
        A: Into<UnaryOutput>,
        F: Future<Output = Result<A, Error>> + Send + 'static,
    >(
        self,
        name: &str,
        paths: &[&str],
        authz: Authz,
        handler: impl Fn(Service, Q, WireFormat) -> F + Copy + Send + Sync + 'static,
    ) -> Self {
        let decode: UnaryHandler =
            Box::new(move |request| Ok(Box::new(TypedCall { request: request.decode::<Q>()?, handler })));
        self.add_unary(name, paths, authz, decode)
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
        let serve: StreamHandler = Box::new(move |store, metadata, requests| {
            let requests = requests.map(|request| request?.decode_small()).boxed();
            handler(store, metadata, requests).map_ok(A::reserved).boxed()
        });
        self.add_streaming(name, paths, authz, serve)
    }

    pub(super) fn finish(self) -> (Router, GrpcMethods) {
        (self.router, self.methods)
    }

    fn add_unary(self, name: &str, paths: &[&str], authz: Authz, handler: UnaryHandler) -> Self {
        let method = Arc::new(UnaryMethod {
            interceptor: self.interceptor(name, authz),
            is_txn: name == "Txn",
            request_type: RequestType::of(name),
            handler,
        });
        let call = move |head, request| method.clone().call(head, request).boxed();
        self.add(name, paths, authz, MethodHandler::Unary(Box::new(call)))
    }

    fn add_streaming(self, name: &str, paths: &[&str], authz: Authz, handler: StreamHandler) -> Self {
        let method = Arc::new(StreamingMethod { interceptor: self.interceptor(name, authz), handler });
        let accept = move |head| method.clone().accept(head).boxed();
        self.add(name, paths, authz, MethodHandler::Streaming(Box::new(accept)))
    }

    fn interceptor(&self, name: &str, authz: Authz) -> Interceptor {
        let name = format!("{}/{name}", self.service);
        let allows_learner = LEARNER_METHODS.contains(&&*name);
        Interceptor { store: self.store.clone(), name, authz, allows_learner }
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

struct UnaryMethod {
    interceptor: Interceptor,
    is_txn: bool,
    /// `None` if etcd does not time the method.
    request_type: Option<RequestType>,
    handler: UnaryHandler,
}

impl UnaryMethod {
    async fn call(self: Arc<Self>, head: CallHead, request: RequestFuture) -> Result<UnaryResponse, Status> {
        let format = head.format;
        let (store, metadata) = self.interceptor.authorize(head).await?;
        let encoded = request.await?;
        let method = self.clone();
        let Reserved { value: call, memory } =
            store.decode(encoded.decoded_bytes(self.is_txn), move || (method.handler)(encoded)).await?;
        let call = call?;
        // Other requests are small once decoded, and some wait for hours.
        let _memory = memory.filter(|_| self.is_txn);
        let entry =
            self.interceptor.is_audited().then(|| store.start_audit(&self.interceptor.name, &call.request_text()));
        let request_type = if call.is_read_only_txn() { RequestType::of(READ_ONLY_TXN) } else { self.request_type };
        let started = Moment::now();
        let output = call.run(store.clone(), format).await;
        if let Some(entry) = entry {
            entry.finish(output.as_ref().err().map(ToString::to_string));
        }
        let output = output.map_err(|error| metadata.status(error));
        if let Some(request_type) = request_type {
            let is_success = is_success(request_type, output.as_ref().err());
            store.request_durations().histogram(request_type, is_success).record(started.elapsed());
        }
        match output? {
            UnaryOutput::Message(response) => format.encode(&store, response).await.map(UnaryResponse::Whole),
            UnaryOutput::Encoded(response) => response,
        }
    }
}

/// For etcd's metric, a write succeeds if the state machine has responded, even with an error.
fn is_success(request_type: RequestType, error: Option<&Status>) -> bool {
    let Some(error) = error else { return true };
    let is_unanswered =
        matches!(error.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Internal);
    !request_type.is_read() && !is_unanswered
}

struct StreamingMethod {
    interceptor: Interceptor,
    handler: StreamHandler,
}

impl StreamingMethod {
    async fn accept(self: Arc<Self>, head: CallHead) -> Result<AcceptedStream, Status> {
        let format = head.format;
        let (store, metadata) = self.interceptor.authorize(head).await?;
        if self.interceptor.is_audited() {
            store.start_audit(&self.interceptor.name, "").finish(None);
        }
        let encoder = store.clone();
        let encode = move |response| {
            let store = encoder.clone();
            async move { format.encode(&store, response).await }
        };
        let serve = move |requests: MessageStream<EncodedRequest>| {
            let responses = AssertUnwindSafe((self.handler)(store, metadata, requests).and_then(encode));
            responses.catch_unwind().map(|response| response.unwrap_or_else(|_| Err(panicked()))).boxed()
        };
        Ok(AcceptedStream { is_denied: metadata.denial.is_some(), serve: Box::new(serve) })
    }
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
            let waited = Box::pin(Runtime::timeout(REJECTION.leader_timeout.get(), has_leader)).await;
            if REJECTION.leader_timeout.record(waited.is_err()) {
                return Err(no_leader());
            }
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
