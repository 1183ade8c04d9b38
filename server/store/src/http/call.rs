//! Classifies a request by its head: whether it is long-lived, and which error format its client understands.

use std::convert::Infallible;
use std::panic::AssertUnwindSafe;

use axum::BoxError;
use axum::http::{Method, Request, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::FutureExt;
use hyper::body::Frame;
use tonic::Status;

use crate::api::etcd::{gateway, panicked};
use crate::api::problem::{BodyReadError, Outcome, Problem, ProblemType};
use crate::api::watch_format::WatchFormat;

/// The API that a request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ApiKind {
    Rest,
    Grpc,
    /// etcd's JSON gateway.
    Gateway,
}

/// The classification of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallInfo {
    pub(super) api: ApiKind,
    /// Whether the request lasts as long as its client wants. Shutdown does not wait for it.
    pub(super) is_long_lived: bool,
    /// Whether the body is a stream of messages, which may stay open while responses flow.
    pub(super) is_duplex: bool,
    /// Whether the request renews leases. It never waits for memory.
    pub(super) is_keep_alive: bool,
    /// Whether the HTTP method is read-only.
    pub(super) is_read: bool,
    /// The response format of a REST watch.
    pub(super) watch: Option<WatchFormat>,
}

impl CallInfo {
    pub(crate) fn of<B>(request: &Request<B>) -> Self {
        if request.method() != Method::POST {
            let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
            let watch = (is_read && request.uri().path() == "/watch").then(|| WatchFormat::of(request.headers()));
            let is_long_lived = watch.is_some();
            return Self { api: ApiKind::Rest, is_long_lived, is_duplex: false, is_keep_alive: false, is_read, watch };
        }
        let path = request.uri().path();
        let headers = request.headers();
        let method = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"));
        let api = match headers.get(header::CONTENT_TYPE) {
            _ if method.is_some() => ApiKind::Gateway,
            Some(kind) if kind.as_bytes().starts_with(b"application/grpc") => ApiKind::Grpc,
            _ => ApiKind::Rest,
        };
        let unary =
            Self { api, is_long_lived: false, is_duplex: false, is_keep_alive: false, is_read: false, watch: None };
        let long_lived = Self { is_long_lived: true, ..unary };
        match method.unwrap_or(path) {
            // With a known length, no further renewals follow.
            "lease/keepalive" | "/etcdserverpb.Lease/LeaseKeepAlive"
                if headers.contains_key(header::CONTENT_LENGTH) =>
            {
                Self { is_duplex: true, is_keep_alive: true, ..unary }
            }
            "lease/keepalive" | "/etcdserverpb.Lease/LeaseKeepAlive" => {
                Self { is_duplex: true, is_keep_alive: true, ..long_lived }
            }
            "watch" | "/etcdserverpb.Watch/Watch" => Self { is_duplex: true, ..long_lived },
            "election/observe" | "/v3electionpb.Election/Observe" => long_lived,
            "lock/lock" | "/v3lockpb.Lock/Lock" => long_lived,
            "election/campaign" | "/v3electionpb.Election/Campaign" => long_lived,
            "/grpc.health.v1.Health/Watch" => long_lived,
            _ if path.starts_with("/locks/") => long_lived,
            _ => unary,
        }
    }

    /// The response that makes an etcd client retry, perhaps at another node; `None` for other clients.
    pub(crate) fn unavailable(self, message: &str) -> Option<Response> {
        match self.api {
            ApiKind::Rest => None,
            ApiKind::Grpc => Some(Status::unavailable(message).into_http()),
            ApiKind::Gateway => Some(gateway::error_response(&Status::unavailable(message))),
        }
    }

    /// Turns a panic of a handler into an error response: after a reset, the client would assume it can retry.
    pub(super) fn guard(
        self,
        response: impl Future<Output = Result<Response, Infallible>>,
    ) -> impl Future<Output = Response> {
        AssertUnwindSafe(response).catch_unwind().map(move |response| match (response, self.api) {
            (Ok(Ok(response)), _) => response,
            (Err(_), ApiKind::Grpc) => panicked().into_http(),
            (Err(_), ApiKind::Gateway) => gateway::error_response(&panicked()),
            (Err(_), ApiKind::Rest) => {
                let problem = ProblemType::Internal.problem(panicked().message().trim_start_matches("etcdserver: "));
                if self.is_read { problem } else { problem.with_outcome(Outcome::Unknown) }.into_response()
            }
        })
    }

    /// A response that replaces the router's.
    pub(super) fn reject(self, why: BodyReadError) -> Response {
        self.unavailable(message(why)).unwrap_or_else(|| {
            if self.is_long_lived && !self.is_read {
                // A lock request may already be in the queue.
                Problem::from(why).with_outcome(Outcome::Unknown).into_response()
            } else {
                self.problem(why.into())
            }
        })
    }

    /// The REST response to a request that has changed nothing.
    pub(super) fn problem(self, problem: Problem) -> Response {
        if self.is_read { problem } else { problem.with_outcome(Outcome::NotApplied) }.into_response()
    }

    /// The last frame of a response that has started and cannot continue; `None` if the API cannot express that.
    pub(super) fn last_frame(self, why: BodyReadError) -> Option<Frame<Bytes>> {
        let status = Status::unavailable(message(why));
        match self.api {
            ApiKind::Rest => self.watch.map(|format| Frame::data(format.failure(&why.into()).into())),
            ApiKind::Grpc => {
                let mut trailers = header::HeaderMap::new();
                status.add_header(&mut trailers).ok()?;
                Some(Frame::trailers(trailers))
            }
            ApiKind::Gateway => Some(Frame::data(gateway::error_line(&status).into())),
        }
    }

    /// A body error, in the form that the body's reader passes on to the client.
    pub(super) fn body_error(self, why: BodyReadError) -> BoxError {
        match self.api {
            ApiKind::Grpc | ApiKind::Gateway => Status::unavailable(message(why)).into(),
            ApiKind::Rest => why.into(),
        }
    }
}

fn message(why: BodyReadError) -> &'static str {
    match why {
        BodyReadError::Overloaded => {
            "etcdserver: the node is busy: it has no memory for this request; try again later or at another node, or \
             raise its --memory-limit-mib"
        }
        // Clients compare this text.
        BodyReadError::Stopping => "etcdserver: server stopped",
    }
}
