//! Answers to requests while the node starts.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use tokio::sync::SetOnce;
use tower::ServiceExt;
use tower::util::MapResponseLayer;

use crate::http::Call;
use crate::rest::problem::{Kind, Outcome, Problem};
use crate::rest::response::uncached;

/// How long a request waits for the node to start.
const STARTS_WITHIN: Duration = Duration::from_secs(5);

/// What serves clients once the node has started; `None` if the process stops before that.
pub(super) type Door = Arc<SetOnce<Option<Router>>>;

/// Answers while the node starts. Probes find it live and not ready; all other requests wait for the `door`.
pub(super) fn starting(door: Door, is_api: bool) -> Router {
    let answer = move |request| answer_while_starting(door.clone(), is_api, request);
    Router::new().fallback(answer).layer(MapResponseLayer::new(uncached))
}

async fn answer_while_starting(door: Door, is_api: bool, request: Request) -> Response {
    let within = match request.uri().path() {
        // Only in the REST API: a dialect may have keys with these names.
        "/livez" | "/healthz" if is_api => return "ok".into_response(),
        "/readyz" if is_api => Duration::ZERO,
        _ => STARTS_WITHIN,
    };
    let problem = match tokio::time::timeout(within, door.wait()).await {
        Ok(Some(app)) => return app.clone().oneshot(request).await.into_response(),
        Ok(None) => Problem::new(Kind::Stopping, "the node stops before it has started"),
        Err(_) => Problem::new(Kind::NotReady, "the node is starting"),
    };
    if let Some(response) = Call::of(&request).unavailable("etcdserver: the node has not started; try another one") {
        return response;
    }
    match *request.method() {
        Method::GET => problem.into_response(),
        _ => problem.with_outcome(Outcome::NotApplied).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use axum::body::{Body, to_bytes};
    use axum::routing::put;

    use super::*;

    async fn ask(app: &Router, method: Method, path: &str) -> (u16, String) {
        let request = Request::builder().method(method).uri(path).body(Body::empty()).expect("a request");
        let response = app.clone().oneshot(request).await.into_response();
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), 1 << 20).await.expect("a short body");
        (status, String::from_utf8_lossy(&body).into_owned())
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_starts_lives_and_is_not_ready_and_requests_wait_for_it() {
        let door = Door::new(SetOnce::new());
        let (api, front) = (starting(door.clone(), true), starting(door.clone(), false));
        assert_eq!(ask(&api, Method::GET, "/livez").await, (200, "ok".to_owned()));
        let begun = tokio::time::Instant::now();
        assert_eq!(ask(&api, Method::GET, "/readyz").await.0, 503);
        assert_eq!(begun.elapsed(), Duration::ZERO);
        let (status, body) = ask(&api, Method::PUT, "/kv/a").await;
        assert!(status == 503 && body.contains("\"not-applied\""), "{body}");
        let (status, body) = ask(&front, Method::GET, "/livez").await;
        assert!(status == 503 && !body.contains("outcome"), "{body}");
        assert_eq!(begun.elapsed(), STARTS_WITHIN * 2);

        let waits = tokio::spawn(async move { ask(&api, Method::PUT, "/kv/a").await });
        tokio::time::sleep(Duration::from_secs(1)).await;
        door.set(Some(Router::new().route("/kv/a", put("done")))).expect("it is closed");
        assert_eq!(waits.await.expect("it is answered"), (200, "done".to_owned()));
    }

    #[tokio::test(start_paused = true)]
    async fn clients_of_etcd_find_a_node_that_starts_unavailable() {
        let api = starting(Door::new(SetOnce::new()), true);
        let (status, body) = ask(&api, Method::POST, "/v3/kv/put").await;
        assert!(status == 503 && body.contains("\"code\":14"), "{body}");
        let put = Request::post("/etcdserverpb.KV/Put").header("content-type", "application/grpc");
        let response = api.oneshot(put.body(Body::empty()).expect("a request")).await.into_response();
        assert!(response.status() == 200 && response.headers()["grpc-status"] == "14", "{response:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn who_waits_for_a_node_that_stops_before_it_has_started_is_refused_at_once() {
        let door = Door::new(SetOnce::new());
        let api = starting(door.clone(), true);
        let begun = tokio::time::Instant::now();
        let (answer, set) = tokio::join!(ask(&api, Method::PUT, "/kv/a"), async { door.set(None) });
        set.expect("it is closed");
        assert!(answer.0 == 503 && answer.1.contains("stopping") && answer.1.contains("\"not-applied\""), "{answer:?}");
        assert_eq!(begun.elapsed(), Duration::ZERO);
    }
}
