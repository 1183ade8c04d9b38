//! The web UI's files and redirects. `tests/e2e/tests/ui` tests the UI in a browser.

use super::*;

const FIREFOX: &str = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";

async fn accepting(server: &Server, uri: &str, accept: &str) -> TestResponse {
    server.call(Request::get(uri).header("accept", accept).body(Body::empty()).expect("a request")).await
}

#[tokio::test]
async fn every_ui_file_is_served_with_a_content_security_policy() {
    let server = Server::start().await;
    for entry in
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/store/src/api/ui")).expect("the folder is there")
    {
        let path = entry.expect("it can be read").path();
        let name = path.file_name().and_then(|name| name.to_str()).expect("a name");
        if name == "mod.rs" {
            continue;
        }
        let response =
            server.get(&if name == "index.html" { "/ui".to_owned() } else { format!("/ui/{name}") }).await.ok();
        assert_eq!(response.text(), std::fs::read_to_string(&path).expect("it is text"), "{name}");
        let policy = response.header("content-security-policy").expect("a policy");
        assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"), "{policy}");
    }
    server.get("/ui/nothing.js").await.problem(404, "not-found");
    server.put("/ui", "1").await.problem(405, "method-not-allowed");
}

#[tokio::test]
async fn only_browsers_are_redirected_to_the_ui_even_when_nested() {
    let server = Server::start().await;
    for accept in ["*/*", "application/json", "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2"] {
        assert_eq!(accepting(&server, "/", accept).await.ok().json()["links"]["ui"], "/ui");
    }
    let nested = Server { node: server.node.clone(), app: Router::new().nest("/a/store", server.app.clone()) };
    for (server, uri, location) in [
        (&server, "/", "./ui"),
        (&server, "/ui/", "../ui"),
        (&nested, "/a/store", "store/ui"),
        (&nested, "/a/store/ui/", "../ui"),
    ] {
        let response = accepting(server, uri, FIREFOX).await;
        assert_eq!((response.status, response.header("location")), (303, Some(location)), "{uri}");
    }
    assert!(nested.get("/a/store/ui").await.ok().text().contains(r#"src="ui/app.js""#));
    nested.get("/a/store/ui/app.js").await.ok();
}
