//! What stands before a handler: it finds out who calls, refuses him before his body is read, and tells the audit log. A handler gets the
//! [`Api`] in no other way.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::handler::Handler;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use quorate::inside::Platform;

use super::api::Api;
use super::body::read_body;
use super::problem::Problem;
use crate::origin::Monitoring;
use crate::service::{Credentials, Right};

type Answer = BoxFuture<'static, Response>;

/// A handler with the right that it needs.
#[derive(Clone)]
pub(super) struct Gated<P: Platform>(Arc<Gate<P>>);

struct Gate<P: Platform> {
    api: Api<P>,
    right: Right,
    handler: Box<dyn Fn(Request, Api<P>) -> Answer + Send + Sync>,
}

impl<P: Platform> Api<P> {
    pub(super) fn gate<T>(&self, right: Right, handler: impl Handler<T, Self, Future = Answer>) -> Gated<P> {
        let handler = Box::new(move |request, api| handler.clone().call(request, api));
        Gated(Arc::new(Gate { api: self.clone(), right, handler }))
    }
}

impl<P: Platform> Handler<(), ()> for Gated<P> {
    type Future = Answer;

    fn call(self, request: Request, (): ()) -> Answer {
        let changes = !matches!(*request.method(), Method::GET | Method::HEAD);
        let refusal = move |problem: Problem| if changes { problem.of_write() } else { problem }.into_response();
        Box::pin(async move { self.0.pass(request, changes).await.unwrap_or_else(refusal) })
    }
}

impl<P: Platform> Gate<P> {
    async fn pass(&self, request: Request, changes: bool) -> Result<Response, Problem> {
        let is_monitored = self.right == Right::Login && request.extensions().get::<Monitoring>().is_some();
        let right = if is_monitored { Right::Open } else { self.right };
        let (path, is_noted) = (request.uri().path(), matches!(right, Right::Root(_)) && self.api.store.is_audited());
        let name = if is_noted { format!("{} {}", request.method(), request.uri()) } else { String::new() };
        // The bodies under /auth have passwords. The service notes what they change.
        let is_audited = is_noted && (changes || path == "/cluster/snapshot") && !path.starts_with("/auth");
        let (credentials, origin) = (Credentials::of(request.headers()), request.extensions().get().cloned());
        let api = self.api.with(self.api.store.admit(right, &name, credentials, origin.unwrap_or_default()).await?);
        match is_audited {
            false => Ok((self.handler)(request, api).await),
            true => Box::pin(self.audited(&name, request, api)).await,
        }
    }

    async fn audited(&self, name: &str, request: Request, api: Api<P>) -> Result<Response, Problem> {
        let (head, body) = request.into_parts();
        let body = read_body(body, api.limits.value_bytes_max).await?;
        let entry = api.store.audit_begin(name, &String::from_utf8_lossy(&body));
        let response = (self.handler)(Request::from_parts(head, Body::from(body)), api).await;
        entry.end((!response.status().is_success()).then(|| response.status().to_string()));
        Ok(response)
    }
}
