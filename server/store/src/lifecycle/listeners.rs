//! The settings of the client listeners, and the routes that each kind serves.

use axum::Router;
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use quorate::TlsFiles;
use quorate::inside::tls::{ClientCerts, TlsPolicy};
use tower::ServiceExt;

use crate::api::problem::ProblemType;
use crate::api::rest::dialect::Dialect;
use crate::api::rest::response::uncached;
use crate::service::origin::MetricsListener;
use crate::util::address::Address;
use crate::util::socket_url::SocketUrl;

/// A client listener.
#[derive(Clone, Debug)]
pub struct ListenerConfig {
    /// Where it listens.
    pub endpoint: Endpoint,
    /// What it serves.
    pub kind: ListenerKind,
    /// Whether it uses TLS, if the node has a certificate.
    pub has_tls: bool,
    /// The flag or method that sets the address, for messages.
    pub setting: &'static str,
}

/// The address of a listener.
#[derive(Clone, Debug)]
pub enum Endpoint {
    /// Port 0 is any free port.
    Tcp(Address),
    /// A Unix socket.
    Unix(SocketUrl),
}

/// The TLS settings of the client listeners.
#[derive(Clone, Debug)]
pub struct ListenerTls {
    /// The certificate, its key, and the CAs of clients.
    pub files: TlsFiles,
    /// Whether the node generates the files if they are missing.
    pub is_self_signed: bool,
    /// Whether clients need certificates.
    pub certificates: ClientCerts,
    /// Whether the common name of a client certificate is the user.
    pub cn_is_user: bool,
    /// If not empty, a client certificate must be valid for one of these hosts.
    pub allowed_hosts: Vec<String>,
    /// The versions and cipher suites.
    pub policy: TlsPolicy,
}

/// What a client listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerKind {
    /// The REST API and etcd's.
    Api,
    /// The same without gRPC.
    Http,
    /// `/metrics` and the probes. This address is often reachable from more hosts than the API.
    Metrics,
    /// The routes of another system.
    Dialect(Dialect),
}

impl ListenerKind {
    /// The name in log lines.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Api => "quorate",
            Self::Http => "quorate, without gRPC",
            Self::Metrics => "only metrics and probes",
            Self::Dialect(dialect) => dialect.name(),
        }
    }

    /// Restricts `api` to the routes that this listener serves.
    pub(super) fn restrict(self, api: Router, has_gateway: bool) -> Router {
        if self == Self::Api && has_gateway {
            return api;
        }
        Router::new().fallback(move |mut request: Request| async move {
            if self == Self::Metrics {
                request.extensions_mut().insert(MetricsListener);
            }
            match self.reject_reason(&request, has_gateway) {
                None => api.oneshot(request).await.into_response(),
                Some(why) => uncached(ProblemType::NotFound.problem(why).into_response()),
            }
        })
    }

    fn reject_reason(self, request: &Request, has_gateway: bool) -> Option<&'static str> {
        let first = request.uri().path().split('/').nth(1).unwrap_or_default();
        let is_grpc =
            request.headers().get(CONTENT_TYPE).is_some_and(|is| is.as_bytes().starts_with(b"application/grpc"));
        match self {
            Self::Metrics if !matches!(first, "metrics" | "health" | "healthz" | "livez" | "readyz") => {
                Some("this address has only /metrics, /health, /livez and /readyz; use the address of the API")
            }
            Self::Http if is_grpc => Some("this address has no gRPC; use one of --listen-client-urls"),
            _ if !has_gateway && matches!(first, "v3" | "v3beta") => {
                Some("this node has --enable-grpc-gateway=false; use gRPC")
            }
            _ => None,
        }
    }
}

#[test]
fn without_the_gateway_locks_and_elections_are_served_over_grpc() {
    let is_served = |path| {
        let request = Request::post(path).body(axum::body::Body::empty()).expect("a request");
        ListenerKind::Api.reject_reason(&request, false).is_none()
    };
    let paths = ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Leader", "/v3/lock/lock", "/v3beta/kv/put"];
    assert_eq!(paths.map(is_served), [true, true, false, false]);
}
