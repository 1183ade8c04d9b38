//! Calls every route as four different callers. The result must equal the golden file `permissions.txt`, so a new route
//! cannot be forgotten. `QUORATE_BLESS=1` rewrites the file. The rules in `docs/src/reference/permissions.md` must
//! predict every row.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::users::basic;
use super::*;

const HEAD: &str =
    "| route | unauthenticated | any user | a user with a permission for the keys | root |\n|---|---|---|---|---|\n";
/// The routes that need no authentication.
const PUBLIC: [&str; 18] = [
    "/",
    "/ui",
    "/ui/{file}",
    "/openapi.json",
    "/healthz",
    "/livez",
    "/livez/{check}",
    "/readyz",
    "/readyz/{check}",
    "/health",
    "/version",
    "/auth",
    "/auth/login",
    "/v3/auth/status",
    "/v3/auth/authenticate",
    "/etcdserverpb.Auth/AuthStatus",
    "/etcdserverpb.Auth/Authenticate",
    "/grpc.health.v1.Health/",
];

/// A query and a body that address the key `k` if the route takes keys, and otherwise change little.
fn sample(path: &str) -> (&'static str, &'static [u8]) {
    let gateway = path.strip_prefix("/v3beta").or(path.strip_prefix("/v3")).filter(|method| method.starts_with('/'));
    match gateway.unwrap_or(path) {
        "/kv" | "/watch" if gateway.is_none() => ("?prefix=k", b""),
        "/kv/{*key}" | "/{key}" => ("", b"1"),
        "/txn" => ("", br#"{"then": [{"get": {"key": "k"}}]}"#),
        "/key" | "/key/{*key}" => ("", br#"{"k": "v"}"#),
        "/auth/users/{name}/password" => ("", br#"{"password": "x"}"#),
        "/watch" => ("", br#"{"create_request": {"key": "aw=="}}"#),
        "/kv/txn" => ("", br#"{"compare": [{"key": "aw=="}]}"#),
        "/election/proclaim" | "/election/resign" => ("", br#"{"leader": {"key": "aw=="}}"#),
        _ if gateway.is_some() => ("", br#"{"key": "aw==", "name": "aw=="}"#),
        "/etcdserverpb.Watch/Watch" => ("", b"\x0a\x03\x0a\x01k"),
        "/etcdserverpb.KV/Txn" | "/quoratepb.Client/Txn" => ("", b"\x0a\x03\x1a\x01k"),
        "/quoratepb.Client/Put" => ("", b"\x0a\x01k"),
        "/v3electionpb.Election/Proclaim" | "/v3electionpb.Election/Resign" => ("", b"\x0a\x03\x12\x01k"),
        _ if ["/etcdserverpb.KV/", "/v3lockpb", "/v3electionpb"].iter().any(|of| path.starts_with(of))
            && !path.ends_with("Compact") =>
        {
            ("", b"\x0a\x01k")
        }
        _ => ("", b""),
    }
}

fn is_grpc(path: &str) -> bool {
    path[1..].split_once('/').is_some_and(|(service, _)| service.contains('.'))
}

/// 401 or 403 if the request is rejected because of its caller, otherwise `None`.
async fn denial_status(server: &Server, method: &str, path: &str, user: Option<&str>) -> Option<u16> {
    let (mut query, body) = sample(path);
    if (method, path) == ("DELETE", "/locks/{*name}") {
        query = "?token=1";
    }
    let part = if path.starts_with("/leases") { "1" } else { "k" };
    let filled: Vec<_> = path.split('/').map(|one| if one.starts_with('{') { part } else { one }).collect();
    let mut request = Request::builder().method(method).uri(filled.join("/") + query);
    let mut body = body.to_vec();
    if is_grpc(path) {
        request = request.header("content-type", "application/grpc");
        body.splice(..0, [0, 0, 0, 0, body.len() as u8]);
    }
    request = user.into_iter().fold(request, |request, user| request.header("authorization", basic(user, "secret")));
    let response = async {
        let (head, mut body) = server
            .app
            .clone()
            .oneshot(request.body(Body::from(body)).expect("a request"))
            .await
            .expect("a response")
            .into_parts();
        let first = body.frame().await.map(|frame| frame.expect("it is whole"));
        (head.status.as_u16(), format!("{:?} {first:?}", head.headers).replace("%20", " "))
    };
    let (status, text) = tokio::time::timeout(std::time::Duration::from_secs(60), response).await.expect(path);
    let is_etcd = path.starts_with("/v3") || is_grpc(path);
    if is_etcd && user.is_none() && text.contains("user name is empty") {
        // etcd returns the same text for a request that lacks a name.
        Some(401)
    } else if is_etcd && text.contains("permission denied") {
        Some(403)
    } else {
        [401, 403].contains(&status).then_some(status)
    }
}

/// `Debug` is the only way to list a router's paths. Omits those that only reject an empty key or an unknown method.
async fn routes(server: &Server) -> BTreeSet<(String, String)> {
    let router = format!("{:?}", server.app);
    let mut routes = BTreeSet::new();
    let is_route = |text: &&str| text.starts_with('/') && !text.contains("unknown}") && !text.contains("__private");
    for path in router.split('"').filter(is_route).filter(|path| *path == "/" || !path.ends_with('/')) {
        let request = Request::builder().method("TRACE").uri(path.replace(['{', '}', '*'], "")).body(Body::empty());
        let response = server.app.clone().oneshot(request.expect("a request")).await.expect("a response");
        let methods = response.headers().get("allow").map_or("", |allow| allow.to_str().expect("ASCII")).split(',');
        routes.extend(
            methods.filter(|method| !["HEAD", ""].contains(method)).map(|method| (path.to_owned(), method.to_owned())),
        );
    }
    routes
}

/// The rows of these routes.
async fn rows(
    dialect: Option<Dialect>,
    routes: impl IntoIterator<Item = (String, String)>,
) -> BTreeMap<(String, String), String> {
    let mut rows = BTreeMap::new();
    let own = Server::with_users().await;
    for (path, method) in routes {
        let api = dialect.map(|dialect| own.in_dialect(dialect));
        let server = api.as_ref().unwrap_or(&own);
        let mut cells = Vec::new();
        for user in [None, Some("bob"), Some("ann"), Some("root")] {
            // Observing blocks until the election has a leader, and locking until the lock is free.
            for (method, uri, body) in
                [("DELETE", "/kv?all=true", ""), ("PUT", "/kv/k/1", "1")].into_iter().filter(|_| dialect.is_none())
            {
                if method == "DELETE" || path.to_lowercase().ends_with("observe") {
                    server.send_with(method, uri, &[("authorization", &basic("root", "secret"))], body).await.ok();
                }
            }
            cells.push(denial_status(server, &method, &path, user).await);
        }
        let is_public = PUBLIC.iter().any(|open| {
            *open == path.replace("v3beta", "v3") || (open.len() > 1 && open.ends_with('/') && path.starts_with(open))
        });
        let is_public = is_public && (method.as_str(), path.as_str()) != ("PUT", "/auth");
        assert_eq!(cells[0], (!is_public).then_some(401), "{method} {path} without credentials");
        assert!(cells[3].is_none() && !cells[1..].contains(&Some(401)), "{method} {path}: {cells:?}");
        let cells: Vec<_> = cells.iter().map(|cell| if cell.is_some() { "no" } else { "yes" }).collect();
        rows.insert((path, method), cells.join(" | "));
        // A route may have disabled authentication.
        own.send_with("PUT", "/auth", &[("authorization", &basic("root", "secret"))], r#"{"enabled": true}"#)
            .await
            .ok();
    }
    rows
}

#[tokio::test]
async fn golden_permission_table_matches_the_routers() {
    let server = Server::start().await;
    let own = rows(None, routes(&server).await).await;
    let mut sections = BTreeMap::<_, Vec<_>>::new();
    for ((path, method), cells) in &own {
        match path.strip_prefix("/v3beta/") {
            Some(rest) => assert_eq!(own[&(format!("/v3/{rest}"), method.clone())], *cells, "{path}"),
            None if is_grpc(path) => {
                sections.entry("gRPC").or_default().push(format!("| `{}` | {cells} |\n", &path[1..]))
            }
            None => {
                let section = if path.starts_with("/v3/") { "JSON gateway" } else { "REST" };
                sections
                    .entry(section)
                    .or_default()
                    .push(format!("| `{method} {}` | {cells} |\n", path.replace('*', "")));
            }
        }
    }
    for dialect in [Dialect::Hraftd, Dialect::Raftstarter, Dialect::Raftexample] {
        let routes = match dialect {
            // This dialect has one handler for all paths.
            Dialect::Raftexample => {
                ["GET", "PUT", "POST", "DELETE"].map(|method| ("/{key}".to_owned(), method.to_owned())).into()
            }
            _ => routes(&server.in_dialect(dialect)).await,
        };
        // These routes only report that the key is missing.
        let routes = routes.into_iter().filter(|(path, method)| path != "/key" || method == "POST");
        for ((path, method), cells) in rows(Some(dialect), routes).await {
            let row = format!(
                "| {}: `{method} {}` | {cells} |\n",
                format!("{dialect:?}").to_lowercase(),
                path.replace('*', "")
            );
            sections.entry("Dialects").or_default().push(row);
        }
    }
    let tables = ["REST", "gRPC", "JSON gateway", "Dialects"]
        .map(|name| format!("## {name}\n\n{HEAD}{}", sections[name].concat()));
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/router/permissions.txt");
    let golden = std::fs::read_to_string(&path).expect("the golden file is there");
    let whole = tables.join("\n");
    if std::env::var_os("QUORATE_BLESS").is_some() {
        std::fs::write(&path, &whole).expect("it can be written");
    } else {
        let differing: Vec<_> = whole.lines().filter(|line| !golden.contains(line)).collect();
        assert!(whole == golden, "the routers do {differing:#?}; if intended, run this test with QUORATE_BLESS=1");
    }
}
