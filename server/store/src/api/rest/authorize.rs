//! Authentication and authorization middleware. It identifies the caller, rejects a request before its body is read,
//! and writes the audit log. A handler can obtain the [`RestApi`] only through it.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::handler::Handler;
use axum::http::Method;
use axum::response::IntoResponse;

use super::api::{RestApi, RestResult};
use super::body::read_body;
use super::handler::{BoxResponse, RestHandler};
use crate::api::problem::Problem;
use crate::service::origin::MetricsListener;
use crate::service::{Authz, Credentials};

/// A handler with the authorization that it requires.
#[derive(Clone)]
pub(super) struct AuthHandler(Arc<AuthRoute>);

struct AuthRoute {
    api: RestApi,
    authz: Authz,
    handler: Box<dyn Fn(Request, RestApi) -> BoxResponse + Send + Sync>,
}

impl RestApi {
    pub(super) fn auth<T>(&self, authz: Authz, inner: impl RestHandler<T>) -> AuthHandler {
        let handler = Box::new(move |request, api| inner.clone().call(request, api));
        AuthHandler(Arc::new(AuthRoute { api: self.clone(), authz, handler }))
    }
}

impl Handler<(), ()> for AuthHandler {
    type Future = BoxResponse;

    fn call(self, request: Request, (): ()) -> BoxResponse {
        let is_write = !matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS);
        let error = move |problem: Problem| if is_write { problem.for_write() } else { problem }.into_response();
        Box::pin(async move { self.0.handle(request, is_write).await.unwrap_or_else(error) })
    }
}

impl AuthRoute {
    async fn handle(&self, request: Request, is_write: bool) -> RestResult {
        let is_monitored = self.authz == Authz::User && request.extensions().get::<MetricsListener>().is_some();
        let authz = if is_monitored { Authz::Public } else { self.authz };
        let path = request.uri().path();
        let is_logged = matches!(authz, Authz::Root(_)) && self.api.store.is_audited();
        let name = if is_logged { format!("{} {}", request.method(), request.uri()) } else { String::new() };
        // Bodies under /auth contain passwords. The service audits those changes itself.
        let is_audited = is_logged && (is_write || path == "/cluster/snapshot") && !path.starts_with("/auth");
        let credentials = Credentials::of(request.headers());
        let origin = request.extensions().get().cloned();
        let store = self.api.store.authorize(authz, &name, credentials, origin.unwrap_or_default()).await?;
        let api = RestApi { store, limits: self.api.limits };
        if is_audited {
            Box::pin(self.audited(&name, request, api)).await
        } else {
            Ok((self.handler)(request, api).await)
        }
    }

    async fn audited(&self, name: &str, request: Request, api: RestApi) -> RestResult {
        let (head, body) = request.into_parts();
        let body = read_body(body, api.limits.value_bytes_max).await?;
        let entry = api.store.start_audit(name, &String::from_utf8_lossy(&body));
        let response = (self.handler)(Request::from_parts(head, Body::from(body)), api).await;
        entry.finish((!response.status().is_success()).then(|| response.status().to_string()));
        Ok(response)
    }
}
