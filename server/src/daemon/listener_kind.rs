//! The kinds of client listener, and the routes that each serves.

use axum::Router;
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use tower::ServiceExt;

use crate::api::problem::ProblemType;
use crate::api::rest::response::uncached;
use crate::config::{Dialect, FlagNames, ServerConfig};
use crate::service::origin::MetricsListener;
use crate::util::address::Address;
use crate::util::socket_url::SocketUrl;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ListenerKind {
    /// The REST API and etcd's.
    Api,
    /// The same without gRPC.
    Http,
    /// `/metrics` and the probes. This address is often reachable from more hosts than the API.
    Metrics,
    Dialect(Dialect),
}

impl ListenerKind {
    /// Every client address, those of the API first, with its kind and whether it uses TLS.
    pub(super) fn all(config: &ServerConfig) -> Vec<(&Address, Self, bool)> {
        let api = config.api_listen().iter().map(|address| (address, Self::Api));
        let http = config.etcd.iter().flat_map(|etcd| &etcd.http_listen).map(|address| (address, Self::Http));
        let dialect = config.dialect.iter().map(|it| (&it.listen, Self::Dialect(it.dialect)));
        let all =
            api.chain(http).chain(dialect).map(|(address, kind)| (address, kind, config.security.has_tls_at(address)));
        all.chain(config.metrics_listen.iter().map(|url| (&url.address, Self::Metrics, url.is_https()))).collect()
    }

    /// Every Unix socket, with its kind.
    pub(super) fn sockets(config: &ServerConfig) -> Vec<(&SocketUrl, Self)> {
        let lists = config.etcd.iter().flat_map(|etcd| {
            [(&etcd.api_sockets, Self::Api), (&etcd.http_sockets, Self::Http), (&etcd.metrics_sockets, Self::Metrics)]
        });
        lists.flat_map(|(urls, kind)| urls.iter().map(move |url| (url, kind))).collect()
    }

    /// The name in log lines.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Api => "quorate",
            Self::Http => "quorate, without gRPC",
            Self::Metrics => "only metrics and probes",
            Self::Dialect(dialect) => dialect.name(),
        }
    }

    /// The flag or variable that sets the address.
    pub(super) fn setting(self, config: &ServerConfig) -> &'static str {
        match self {
            Self::Api if config.etcd.is_none() => FlagNames::of(None).clients,
            Self::Api | Self::Dialect(_) => config.flag_names().clients,
            Self::Http => "--listen-client-http-urls",
            Self::Metrics if config.etcd.is_none() => "--metrics-addr",
            Self::Metrics => "--listen-metrics-urls",
        }
    }

    /// Restricts `api` to the routes that this listener serves.
    pub(super) fn restrict(self, api: Router, config: &ServerConfig) -> Router {
        let has_gateway = config.etcd.as_ref().is_none_or(|etcd| etcd.has_gateway);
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
