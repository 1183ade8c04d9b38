//! Authentication, users and roles. `permissions.rs` covers every route.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::*;

/// The hash of `secret`, with the cheapest parameters.
pub(super) fn cheap_hash() -> String {
    use argon2::password_hash::{PasswordHasher, phc::PasswordHash};
    let argon2 = argon2::Argon2::from(argon2::Params::new(8, 1, 1, None).expect("they are valid"));
    let hash: PasswordHash = argon2.hash_password_with_salt(b"secret", b"some salt").expect("it is long enough");
    hash.to_string()
}

pub(super) fn basic(name: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{name}:{password}")))
}

impl Server {
    /// Authentication is enabled. `ann` may read and write below `k`, `bob` has no role, and every password is
    /// `secret`.
    pub(super) async fn with_users() -> Self {
        Self::add_users(Self::start().await).await
    }

    pub(super) async fn add_users(server: Self) -> Self {
        for name in ["root", "ann", "bob"] {
            let user = json!({ "name": name, "password_hash": cheap_hash() });
            assert_eq!(server.post("/auth/users", user.to_string()).await.status, 201);
        }
        assert_eq!(server.post("/auth/roles", r#"{"name": "app"}"#).await.status, 201);
        for uri in ["/auth/roles/app/permissions?prefix=k", "/auth/users/ann/roles/app", "/auth/users/root/roles/root"]
        {
            assert_eq!(server.put(uri, r#"{"access": "readwrite"}"#).await.status, 204);
        }
        server.put("/auth", r#"{"enabled": true}"#).await.ok();
        server
    }

    async fn send_as(&self, authorization: &str, method: &str, uri: &str, body: &'static str) -> TestResponse {
        self.send_with(method, uri, &[("authorization", authorization)], body).await
    }

    pub(super) async fn bearer(&self, name: &str, password: &str) -> String {
        let response = self.post("/auth/login", json!({ "name": name, "password": password }).to_string()).await;
        format!("Bearer {}", response.ok().json()["token"].as_str().expect("a token"))
    }

    async fn stream(&self, authorization: &str, method: &str, uri: &str, body: Body) -> Body {
        let request = Request::builder().method(method).uri(uri).header("authorization", authorization);
        self.app.clone().oneshot(request.body(body).expect("a request")).await.expect("a response").into_body()
    }
}

pub(super) async fn next(body: &mut Body) -> Option<String> {
    let frame =
        tokio::time::timeout(std::time::Duration::from_secs(60), body.frame()).await.expect("a frame arrives")?;
    Some(String::from_utf8_lossy(frame.expect("it is whole").data_ref()?).into_owned())
}

#[tokio::test]
async fn etcds_api_enables_auth_although_root_has_no_password() {
    let server = Server::start().await;
    let post = async |path: &str, body: &'static str| {
        let request = Request::post(format!("/v3/auth/{path}")).body(Body::from(body)).expect("a request");
        server.app.clone().oneshot(request).await.expect("a response").status()
    };
    assert_eq!(post("user/add", r#"{"name": "root", "options": {"no_password": true}}"#).await, 200);
    assert_eq!(post("user/grant", r#"{"user": "root", "role": "root"}"#).await, 200);
    assert_eq!(post("enable", "").await, 200);
    assert_eq!(post("authenticate", r#"{"name": "root", "password": ""}"#).await, 400);
    assert_eq!(server.get("/kv/a").await.status, 401);
}

#[tokio::test]
async fn auth_cannot_be_enabled_until_root_can_log_in() {
    let server = Server::start().await;
    let rejected = async |why: &str| {
        let problem = server.put("/auth", r#"{"enabled": true}"#).await.not_applied(409, "conflict");
        assert!(problem["detail"].as_str().is_some_and(|detail| detail.contains(why)), "{problem}");
    };
    rejected("there is no user root").await;
    server.post("/auth/users", r#"{"name": "root"}"#).await;
    rejected("root has no password").await;
    server.put("/auth/users/root/password", r#"{"password": "é: x"}"#).await;
    rejected("lacks the role root").await;
    server.put("/auth/users/root/roles/root", "").await;
    server.send_as(&basic("of a", "proxy"), "PUT", "/kv/a", "1").await.ok();
    server.put("/auth", r#"{"enabled": true}"#).await.ok();
    assert_eq!(server.get("/kv/a").await.header("www-authenticate"), Some("Bearer realm=\"quorate\""));
    let root = basic("root", "é: x");
    assert_eq!(server.send_as(&root, "GET", "/kv/a", "").await.ok().text(), "1");
    for uri in ["/auth/users/root", "/auth/users/root/roles/root"] {
        server.send_as(&root, "DELETE", uri, "").await.not_applied(409, "conflict");
    }
    let mut emptied = server.stream(&root, "POST", "/v3/auth/user/changepw", r#"{"name": "root"}"#.into()).await;
    assert!(next(&mut emptied).await.is_some_and(|response| response.contains("invalid auth management")));
    let backup = server.send_as(&root, "GET", "/cluster/snapshot", "").await.ok().body;
    let backup = String::from_utf8_lossy(&backup);
    assert!(backup.contains("$argon2id$v=19$m=19456,t=2,p=1$") && !backup.contains("é: x"));
    assert_eq!(server.send_as(&root, "PUT", "/auth", r#"{"enabled": false}"#).await.ok().json()["enabled"], false);
    server.get("/kv/a").await.ok();
}

#[tokio::test]
async fn etcds_api_does_not_let_users_change_their_own_password() {
    let server = Server::with_users().await;
    let ann = basic("ann", "secret");
    for request in [r#"{"name": "ann", "password": "new"}"#, r#"{"name": "ann", "hashedPassword": "eA=="}"#] {
        let mut body = server.stream(&ann, "POST", "/v3/auth/user/changepw", request.into()).await;
        let response = next(&mut body).await.expect("a response");
        assert!(response.contains("permission denied"), "{response}");
    }
    server.send_as(&ann, "PUT", "/kv/k", "1").await.ok();
}

#[tokio::test]
async fn token_is_invalidated_only_by_changes_to_its_own_user() {
    let server = Server::with_users().await;
    let root = server.bearer("root", "secret").await;
    let mut ann = server.bearer("ann", "secret").await;
    // A second router has not seen the token yet, like another node.
    let other = Server { node: server.node.clone(), app: quorate_server::app(server.node.clone(), LIMITS) };
    server.send_as(&root, "DELETE", "/auth/users/bob", "").await;
    other.send_as(&ann, "PUT", "/kv/k", "1").await.ok();
    server.send_as(&format!("{}x", &ann[..ann.len() - 2]), "GET", "/kv/k", "").await.problem(401, "unauthenticated");
    server
        .send_as(&ann, "PUT", "/auth/users/ann/password", r#"{"password": "stolen"}"#)
        .await
        .not_applied(403, "forbidden");
    for (method, uri, body) in
        [("DELETE", "/auth/users/ann/tokens", ""), ("PUT", "/auth/users/ann/password", r#"{"password": "new"}"#)]
    {
        ann = server.bearer("ann", "secret").await;
        other.send_as(&ann, "GET", "/kv/k", "").await.ok();
        assert_eq!(server.send_as(&basic("ann", "secret"), method, uri, body).await.status, 204);
        other.send_as(&ann, "GET", "/kv/k", "").await.problem(401, "unauthenticated");
        server.send_as(&ann, "PUT", "/kv/k", "2").await.not_applied(401, "unauthenticated");
    }
    server.send_as(&basic("ann", "secret"), "GET", "/kv/k", "").await.problem(401, "unauthenticated");
    assert_eq!(server.send_as(&basic("ann", "new"), "GET", "/kv/k", "").await.ok().text(), "1");
}

#[tokio::test]
async fn watch_needs_its_whole_range_and_ends_when_permission_is_revoked() {
    let server = Server::with_users().await;
    let root = server.bearer("root", "secret").await;
    let ann = server.bearer("ann", "secret").await;
    server.send_as(&root, "PUT", "/auth/roles/app/permissions?key=z", r#"{"access": "read"}"#).await;
    // The keys k and z; and z with all after it.
    let creates = r#"{"create_request": {"key": "aw=="}} {"create_request": {"key": "eg=="}}
        {"create_request": {"key": "eg==", "range_end": "AA=="}}"#;
    let mut etcd = server.stream(&ann, "POST", "/v3/watch", creates.into()).await;
    for is_rejected in [false, false, true] {
        let response = next(&mut etcd).await.expect("a response");
        assert_eq!(
            response.contains("code = PermissionDenied desc = etcdserver: permission denied"),
            is_rejected,
            "{response}"
        );
    }
    let mut rest = server.stream(&ann, "GET", "/watch?prefix=k", Body::empty()).await;
    next(&mut rest).await.expect("it has begun");
    server.send_as(&root, "DELETE", "/auth/roles/app/permissions?prefix=k", "").await;
    for key in ["/kv/k", "/kv/z"] {
        server.send_as(&root, "PUT", key, "1").await.ok();
    }
    assert!(
        next(&mut rest).await.is_some_and(|last| last.contains("problem:forbidden")) && next(&mut rest).await.is_none()
    );
    let received = [next(&mut etcd).await, next(&mut etcd).await].map(|line| line.expect("a response")).concat();
    assert!(
        received.contains("\"canceled\":true") && received.contains("eg==") && !received.contains("aw=="),
        "{received}"
    );
}

#[tokio::test]
async fn every_route_checks_permissions_for_its_keys() {
    let server = Server::with_users().await;
    let ann = basic("ann", "secret");
    server.send_as(&basic("root", "secret"), "PUT", "/kv/other?ttl=600", "1").await.ok();
    let leases = server.send_as(&basic("root", "secret"), "GET", "/leases", "").await.ok().json();
    let lease = leases["leases"][0]["id"].as_str().expect("an id");
    for (method, uri) in [
        ("GET", "/kv"),
        ("GET", "/kv?limit=all&revision=now"),
        ("GET", "/kv?keys_only=true&consistency=stale"),
        ("GET", "/kv/other?revision=2"),
        ("HEAD", "/kv/other"),
        ("GET", "/watch"),
        ("DELETE", "/kv?all=true"),
        ("GET", &format!("/leases/{lease}")),
        ("DELETE", &format!("/leases/{lease}")),
        ("PUT", &format!("/kv/k?lease={lease}")),
    ] {
        assert_eq!(server.send_as(&ann, method, uri, "1").await.status, 403, "{method} {uri}");
    }
}

#[tokio::test]
async fn idempotency_keys_are_scoped_per_user() {
    let server = Server::with_users().await;
    for (name, is_replayed) in [("ann", false), ("root", false), ("ann", true)] {
        let headers = [("authorization", &*basic(name, "secret")), ("idempotency-key", "1")];
        let response = server.send_with("PUT", "/kv/k", &headers, "1").await.ok();
        assert_eq!(response.header("idempotency-replayed").is_some(), is_replayed, "{name}");
    }
    for (name, status) in [("ann", 200), ("root", 409)] {
        let headers = [("authorization", &*basic(name, "secret")), ("idempotency-key", "2")];
        assert_eq!(server.send_with("POST", "/locks/k", &headers, r#"{"wait": 0}"#).await.status, status, "{name}");
    }
}

#[tokio::test]
async fn a_retry_is_replayed_although_authentication_was_switched() {
    let server = Server::with_users().await;
    let is_replayed = async |user: Option<&str>, key: &str, body: &'static str| {
        let authorization = user.map(|name| basic(name, "secret"));
        let mut headers = vec![("idempotency-key", key)];
        headers.extend(authorization.as_deref().map(|value| ("authorization", value)));
        server.send_with("PUT", "/kv/k", &headers, body).await.ok().header("idempotency-replayed").is_some()
    };
    assert!(!is_replayed(Some("ann"), "while enabled", "1").await);

    server.send_as(&basic("root", "secret"), "PUT", "/auth", r#"{"enabled": false}"#).await.ok();
    assert!(is_replayed(Some("ann"), "while enabled", "1").await);
    assert!(!is_replayed(Some("bob"), "while enabled", "1").await, "the key is ann's");
    assert!(!is_replayed(None, "while disabled", "2").await);
    let try_lock = r#"{"wait": 0}"#;
    server.send_with("POST", "/locks/k", &[("idempotency-key", "lock")], try_lock).await.ok();

    server.put("/auth", r#"{"enabled": true}"#).await.ok();
    let headers = [("authorization", &*basic("ann", "secret")), ("idempotency-key", "lock")];
    server.send_with("POST", "/locks/k", &headers, try_lock).await.ok();
    assert!(is_replayed(Some("ann"), "while disabled", "2").await);
    assert!(!is_replayed(Some("root"), "while disabled", "3").await, "this is another request");
}

#[tokio::test]
async fn permissions_are_shown_as_they_were_given() {
    let server = Server::start().await;
    server.post("/auth/roles", r#"{"name": "a/b"}"#).await;
    for range in ["prefix=", "key=a%20b", "prefix=c/", "from=d", "from=e&to=g"] {
        assert_eq!(
            server.put(&format!("/auth/roles/a%2Fb/permissions?{range}"), r#"{"access": "write"}"#).await.status,
            204
        );
    }
    let mut all =
        json!([{ "prefix": "" }, { "key": "a%20b" }, { "prefix": "c/" }, { "from": "d" }, { "from": "e", "to": "g" }]);
    for one in all.as_array_mut().into_iter().flatten() {
        one["access"] = json!("write");
    }
    assert_eq!(server.get("/auth/roles/a%2Fb").await.ok().json()["permissions"], all);
    for wrong in ["", "key=", "key=a&prefix=a", "to=a", "from=a&to=%00", "from=b&to=a"] {
        assert_eq!(
            server.put(&format!("/auth/roles/a%2Fb/permissions?{wrong}"), r#"{"access": "read"}"#).await.status,
            400
        );
    }
    let costly = json!({ "name": "ann", "password_hash": cheap_hash().replace("m=8", "m=4000000") });
    server.post("/auth/users", costly.to_string()).await.not_applied(400, "invalid-request");
}

impl Server {
    /// The statuses of concurrent logins, which all come from one address.
    async fn log_in_at_once(&self, logins: &[(&str, &str)]) -> Vec<u16> {
        let log_in = async |(name, password): &(&str, &str)| {
            self.post("/auth/login", json!({ "name": name, "password": password }).to_string()).await.status
        };
        futures_util::future::join_all(logins.iter().map(log_in)).await
    }
}

#[tokio::test]
async fn a_burst_of_correct_passwords_is_served() {
    let server = Server::with_users().await;
    let logins = [("ann", "secret"), ("bob", "secret")].repeat(1_300);
    let statuses = server.log_in_at_once(&logins).await;
    assert_eq!(statuses.iter().find(|status| **status != 200), None);
}

#[tokio::test]
async fn correct_passwords_are_served_beside_clients_that_retry_an_old_one() {
    let server = Server::with_users().await;
    let mut logins = vec![("ann", "old"); 50];
    logins.extend([("ann", "secret"), ("bob", "secret")]);
    let statuses = server.log_in_at_once(&logins).await;
    assert_eq!(statuses, [vec![401; 50], vec![200; 2]].concat());
}

#[tokio::test]
async fn a_password_that_was_wrong_is_accepted_once_it_is_set() {
    let server = Server::with_users().await;
    assert_eq!(server.log_in_at_once(&[("eve", "secret"); 2]).await, [401; 2]);
    let user = json!({ "name": "eve", "password_hash": cheap_hash() });
    let request = Request::post("/auth/users").header("authorization", basic("root", "secret"));
    assert_eq!(server.call(request.body(user.to_string().into()).expect("a request")).await.status, 201);
    assert_eq!(server.log_in_at_once(&[("eve", "secret")]).await, [200]);
}
