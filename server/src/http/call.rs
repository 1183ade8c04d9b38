//! What the head of a request says about how long it may last, and about the errors that its client understands.

use std::panic::AssertUnwindSafe;

use axum::body::Body;
use axum::http::{Method, Request, header};
use axum::response::{IntoResponse, Response};
use axum::{BoxError, Router};
use bytes::Bytes;
use futures_util::FutureExt;
use hyper::body::Frame;
use tonic::Status;
use tower::Service;

use crate::grpc::{gateway, panicked};
use crate::rest::problem::{Kind, Outcome, Problem, Unread};
use crate::rest::watch::Format;

const UNSENT: &str = "etcdserver: the node is busy: the request was carried out, but there is no memory for its answer; \
                      read again later, or at another node";

/// The interface that a request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Interface {
    Rest,
    Grpc,
    /// etcd's JSON gateway.
    Gateway,
}

/// See the [module](self).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call {
    pub(super) interface: Interface,
    /// Whether it lasts as long as its client wants. A server that stops does not wait for it.
    pub(super) lasts: bool,
    /// Whether its body is a series of messages, which may stay open while answers flow.
    pub(super) is_duplex: bool,
    /// Whether it renews leases. It must go on while memory for responses is short.
    pub(super) renews: bool,
    /// Whether its method says that it changes nothing.
    pub(super) reads: bool,
    /// For a watch of the REST API: how its answer is written.
    pub(super) watch: Option<Format>,
}

impl Call {
    pub(crate) fn of<B>(request: &Request<B>) -> Self {
        if request.method() != Method::POST {
            let reads = matches!(*request.method(), Method::GET | Method::HEAD);
            let watch = (reads && request.uri().path() == "/watch").then(|| Format::of(request.headers()));
            return Self {
                interface: Interface::Rest,
                lasts: watch.is_some(),
                is_duplex: false,
                renews: false,
                reads,
                watch,
            };
        }
        let (path, headers) = (request.uri().path(), request.headers());
        let method = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"));
        let interface = match headers.get(header::CONTENT_TYPE) {
            _ if method.is_some() => Interface::Gateway,
            Some(kind) if kind.as_bytes().starts_with(b"application/grpc") => Interface::Grpc,
            _ => Interface::Rest,
        };
        let (lasts, is_duplex) = match method.unwrap_or(path) {
            // These renewals are all that will come.
            "lease/keepalive" if headers.contains_key(header::CONTENT_LENGTH) => (false, true),
            "watch" | "/etcdserverpb.Watch/Watch" => (true, true),
            "lease/keepalive" | "/etcdserverpb.Lease/LeaseKeepAlive" => (true, true),
            "lock/lock" | "/v3lockpb.Lock/Lock" => (true, false),
            "election/campaign" | "/v3electionpb.Election/Campaign" => (true, false),
            "election/observe" | "/v3electionpb.Election/Observe" => (true, false),
            "/grpc.health.v1.Health/Watch" => (true, false),
            _ => (path.starts_with("/locks/"), false),
        };
        let renews = matches!(method.unwrap_or(path), "lease/keepalive" | "/etcdserverpb.Lease/LeaseKeepAlive");
        Self { interface, lasts, is_duplex, renews, reads: false, watch: None }
    }

    /// The answer after which a client of etcd tries again, or at another node; `None` for other clients.
    pub(crate) fn unavailable(self, message: &str) -> Option<Response> {
        match self.interface {
            Interface::Rest => None,
            Interface::Grpc => Some(Status::unavailable(message).into_http()),
            Interface::Gateway => Some(gateway::refusal(&Status::unavailable(message))),
        }
    }

    /// The router's response. If a handler panics, the client gets an error: it would take a reset for a request that never arrived, and retry.
    pub(super) fn route(self, router: &mut Router, request: Request<Body>) -> impl Future<Output = Response> + use<> {
        AssertUnwindSafe(router.call(request)).catch_unwind().map(move |response| match (response, self.interface) {
            (Ok(Ok(response)), _) => response,
            (Err(_), Interface::Grpc) => panicked().into_http(),
            (Err(_), Interface::Gateway) => gateway::refusal(&panicked()),
            (Err(_), Interface::Rest) => {
                let problem = Problem::new(Kind::Internal, panicked().message().trim_start_matches("etcdserver: "));
                if self.reads { problem } else { problem.with_outcome(Outcome::Unknown) }.into_response()
            }
        })
    }

    /// An answer in the place of the router's.
    pub(super) fn refusal(self, why: Unread) -> Response {
        self.unavailable(message(why)).unwrap_or_else(|| match self.lasts && !self.reads {
            // A request for a lock may have its place in the queue.
            true => Problem::from(why).with_outcome(Outcome::Unknown).into_response(),
            false => self.problem(why.into()),
        })
    }

    /// An answer in the place of one for which there is no room.
    pub(super) fn unsent(self) -> Response {
        self.unavailable(UNSENT).unwrap_or_else(|| match self.reads {
            true => self.problem(Unread::Overloaded.into()),
            false => Problem::new(Kind::OutcomeUnknown, UNSENT.trim_start_matches("etcdserver: "))
                .with_outcome(Outcome::Unknown)
                .into_response(),
        })
    }

    /// The answer of the REST API to a request that has changed nothing.
    pub(super) fn problem(self, problem: Problem) -> Response {
        if self.reads { problem } else { problem.with_outcome(Outcome::NotApplied) }.into_response()
    }

    /// The end of an answer that has begun and cannot go on; `None` if the interface cannot say that.
    pub(super) fn last_frame(self, why: Unread) -> Option<Frame<Bytes>> {
        let status = Status::unavailable(if matches!(why, Unread::Overloaded) { UNSENT } else { message(why) });
        match self.interface {
            Interface::Rest => self.watch.map(|format| Frame::data(format.failure(&why.into()).into())),
            Interface::Grpc => {
                let mut trailers = header::HeaderMap::new();
                status.add_header(&mut trailers).ok()?;
                Some(Frame::trailers(trailers))
            }
            Interface::Gateway => Some(Frame::data(gateway::last_line(&status).into())),
        }
    }

    /// The error of a body, in the form that its reader passes on to the client.
    pub(super) fn body_error(self, why: Unread) -> BoxError {
        match self.interface {
            Interface::Grpc | Interface::Gateway => Status::unavailable(message(why)).into(),
            Interface::Rest => why.into(),
        }
    }
}

fn message(why: Unread) -> &'static str {
    match why {
        Unread::Overloaded => {
            "etcdserver: the node is busy: requests and answers under way use all the memory that it allows them; \
             try again later, or at another node"
        }
        // Clients compare this text.
        Unread::Stopping => "etcdserver: server stopped",
    }
}
