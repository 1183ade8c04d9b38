//! etcd's watch streams with credentials that are or become invalid. `tests/compat/tokens` compares them with etcd.

use futures_channel::mpsc;

use super::users::{cheap_hash, next};
use super::*;

const CREATE: &str = r#"{"create_request": {"key": "aw=="}}"#;
const INVALID_TOKEN: &str = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
const NO_USER: &str = "rpc error: code = InvalidArgument desc = etcdserver: user name is empty";
const DENIED: &str = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
const GO_CLIENT: (&str, &str) = ("client-api-version", "3.6");

/// A stream of the gateway.
struct Watch {
    requests: mpsc::UnboundedSender<Result<String, std::io::Error>>,
    responses: Body,
}

impl Watch {
    /// Sends the first create request.
    async fn open(server: &Server, headers: &[(&str, &str)]) -> Self {
        let (requests, body) = mpsc::unbounded();
        requests.unbounded_send(Ok(CREATE.to_owned())).expect("it is open");
        let request = headers.iter().fold(Request::post("/v3/watch"), |request, it| request.header(it.0, it.1));
        let request = request.body(Body::from_stream(body)).expect("a request");
        let response = server.app.clone().oneshot(request).await.expect("a response");
        assert_eq!(response.status(), 200);
        Self { requests, responses: response.into_body() }
    }

    fn send(&self, request: &str) {
        self.requests.unbounded_send(Ok(request.to_owned())).expect("it is open");
    }

    async fn next(&mut self) -> Value {
        serde_json::from_str(&next(&mut self.responses).await.expect("a response")).expect("JSON")
    }

    async fn created(mut self) -> Self {
        let response = self.next().await;
        assert!(response["result"]["created"] == true && response["result"]["canceled"].is_null(), "{response}");
        self
    }

    async fn assert_rejected(&mut self, reason: &str) {
        let response = &self.next().await["result"];
        assert!(response["created"] == true && response["canceled"] == true, "{response}");
        assert_eq!((&response["watch_id"], &response["cancel_reason"]), (&json!("-1"), &json!(reason)));
    }

    /// Clients resume only after `UNAVAILABLE`.
    async fn assert_must_resume(mut self, reason: &str) {
        let response = self.next().await;
        let message = response["error"]["message"].as_str().unwrap_or_default();
        assert!(response["error"]["code"] == 14 && message.starts_with(&format!("etcdserver: {reason}")), "{response}");
        assert_eq!(next(&mut self.responses).await, None);
    }
}

async fn as_root(server: &Server, method: &str, uri: &str, body: String) {
    let request = Request::builder().method(method).uri(uri).header("authorization", users::basic("root", "secret"));
    let response = server.call(request.body(body.into()).expect("a request")).await;
    assert!(response.status < 300, "{}", response.text());
}

#[tokio::test]
async fn invalid_credentials_reject_each_watcher_but_not_the_stream() {
    let server = Server::with_users().await;
    let old = server.bearer("ann", "secret").await;
    as_root(&server, "DELETE", "/auth/users/ann/tokens", String::new()).await;
    let mut streams = Vec::new();
    for (token, reason) in [(Some(&*old), INVALID_TOKEN), (Some("of.etcd"), INVALID_TOKEN), (None, NO_USER)] {
        let mut watch = Watch::open(&server, &Vec::from_iter(token.map(|token| ("authorization", token)))).await;
        watch.assert_rejected(reason).await;
        watch.send(CREATE);
        watch.assert_rejected(reason).await;
        streams.push(watch);
    }
    assert!(!quorate_kv::keeps_history(&server.node.store().view()), "only a user starts the history");
    as_root(&server, "PUT", "/auth", r#"{"enabled": false}"#.to_owned()).await;
    for watch in streams {
        watch.send(CREATE);
        watch.created().await;
    }
}

#[tokio::test]
async fn unauthenticated_stream_takes_only_small_requests() {
    let server = Server::with_users().await;
    let mut watch = Watch::open(&server, &[]).await;
    watch.assert_rejected(NO_USER).await;
    watch.send(&format!("{{{}", " ".repeat(32 << 10)));
    assert_eq!(watch.next().await["error"]["code"], 8);
    let announced = [&[0][..], &(32_u32 << 10).to_be_bytes()].concat();
    assert_eq!(grpc::call(&server, "etcdserverpb.Watch/Watch", None, announced).await.code, "8");
}

#[tokio::test]
async fn watch_must_resume_when_its_credentials_become_invalid() {
    let same_password = json!({ "password_hash": cheap_hash() }).to_string();
    for (method, uri, body) in [
        ("PUT", "/auth/users/ann/password", same_password),
        ("DELETE", "/auth/users/ann/tokens", String::new()),
        ("DELETE", "/auth/users/ann", String::new()),
    ] {
        let server = Server::with_users().await;
        let token = server.bearer("ann", "secret").await;
        let idle = Watch::open(&server, &[("authorization", &token)]).await.created().await;
        let creating = Watch::open(&server, &[("authorization", &token)]).await.created().await;
        as_root(&server, method, uri, body).await;
        as_root(&server, "PUT", "/kv/k", "1".to_owned()).await;
        creating.send(CREATE);
        for watch in [idle, creating] {
            watch.assert_must_resume("invalid auth token").await;
        }
    }
}

#[tokio::test]
async fn watch_must_resume_when_authentication_is_enabled() {
    let server = Server::start().await;
    let watch = Watch::open(&server, &[]).await.created().await;
    let server = Server::add_users(server).await;
    as_root(&server, "PUT", "/kv/k", "1".to_owned()).await;
    watch.assert_must_resume("user name is empty").await;
}

#[tokio::test]
async fn go_client_learns_of_a_revoked_permission_when_it_resumes() {
    let server = Server::with_users().await;
    let token = server.bearer("ann", "secret").await;
    let headers = [("authorization", &*token), GO_CLIENT];
    let watch = Watch::open(&server, &headers).await.created().await;
    as_root(&server, "DELETE", "/auth/users/ann/roles/app", String::new()).await;
    as_root(&server, "PUT", "/kv/k", "1".to_owned()).await;
    watch.assert_must_resume("permission denied").await;
    Watch::open(&server, &headers).await.assert_rejected(DENIED).await;
}

#[tokio::test]
async fn queued_progress_requests_do_not_keep_a_denied_watcher() {
    let server = Server::with_users().await;
    let token = server.bearer("ann", "secret").await;
    let watch = Watch::open(&server, &[("authorization", &token), GO_CLIENT]).await.created().await;
    as_root(&server, "DELETE", "/auth/users/ann/roles/app", String::new()).await;
    // The watcher gets no event that would make it check its permission.
    as_root(&server, "PUT", "/kv/other", "1".to_owned()).await;
    for _ in 0..10 {
        watch.send(r#"{"progress_request": {}}"#);
    }
    watch.assert_must_resume("permission denied").await;
}

#[tokio::test]
async fn queued_requests_do_not_hold_back_events() {
    const REQUESTS: usize = 200;
    let server = Server::with_users().await;
    let token = server.bearer("ann", "secret").await;
    let mut watch = Watch::open(&server, &[("authorization", &token)]).await.created().await;
    let mut idle = Watch::open(&server, &[("authorization", &token)]).await.created().await;
    for _ in 0..REQUESTS {
        watch.send(r#"{"create_request": {"key": "aw==", "start_revision": "-1"}}"#);
    }
    as_root(&server, "PUT", "/kv/k", "1".to_owned()).await;
    // The event is now ready for both streams.
    idle.next().await;
    let mut rejections = 0;
    while watch.next().await["result"]["events"].is_null() {
        rejections += 1;
    }
    assert!(rejections < REQUESTS, "the event came after all responses");
}
