use super::*;

const EVENTS: (&str, &str) = ("accept", "text/html, Text/Event-Stream;q=0.9");

struct WatchClient {
    body: Body,
    unread: String,
}

fn request(query: &str, headers: &[(&str, &str)]) -> Request<Body> {
    let request = headers.iter().fold(Request::get(format!("/watch?{query}")), |all, one| all.header(one.0, one.1));
    request.body(Body::empty()).expect("a request")
}

impl WatchClient {
    async fn open(server: &Server, query: &str, headers: &[(&str, &str)]) -> Self {
        let response = server.app.clone().oneshot(request(query, headers)).await.expect("a response");
        let kind = if headers.contains(&EVENTS) { "text/event-stream" } else { "application/x-ndjson" };
        assert_eq!(response.headers()["content-type"], kind, "{}", response.status());
        Self { body: response.into_body(), unread: String::new() }
    }

    /// `None` at the end.
    async fn line(&mut self) -> Option<String> {
        while !self.unread.contains('\n') {
            let frame = tokio::time::timeout(DEADLINE, self.body.frame()).await.expect("a message")?;
            self.unread += std::str::from_utf8(frame.expect("a frame").data_ref().expect("data")).expect("UTF-8");
        }
        let line: String = self.unread.drain(..=self.unread.find('\n')?).collect();
        assert!(!line.contains('\r'), "{line:?}");
        Some(line.trim_end_matches('\n').to_owned())
    }

    async fn any(&mut self) -> Value {
        serde_json::from_str(&self.line().await.expect("a line")).expect("JSON")
    }

    /// The next line that is not about progress.
    async fn next(&mut self) -> Value {
        loop {
            let message = self.any().await;
            if message["type"] != "progress" {
                return message;
            }
        }
    }

    async fn first_change(&mut self) -> Value {
        assert_eq!(self.next().await["type"], "watching");
        self.next().await
    }

    /// The next server-sent event that is not about progress, with its id.
    async fn event(&mut self) -> (String, Value) {
        loop {
            let mut field = async |name| self.line().await.expect("a line").strip_prefix(name).expect(name).to_owned();
            let id = field("id: ").await;
            let data = field("data: ").await;
            let end = field("").await;
            assert_eq!(end, "");
            let message: Value = serde_json::from_str(&data).expect("JSON");
            if message["type"] != "progress" {
                return (id, message);
            }
        }
    }
}

async fn put_all(server: &Server, keys: &[&str]) {
    let puts = Vec::from_iter(keys.iter().map(|key| json!({ "put": { "key": key, "value": 0 } })));
    server.post_ok("/txn", json!({ "then": puts })).await;
}

#[tokio::test]
async fn a_watch_sees_its_keys_and_each_message_is_one_line() {
    let server = Server::start().await;
    let mut lines = WatchClient::open(&server, "prefix=a/&prev=true", &[]).await;
    let mut events = WatchClient::open(&server, "key=a/1", &[EVENTS]).await;
    let watching = json!({ "type": "watching", "revision": 1, "current": 1 });
    assert_eq!((lines.any().await, events.event().await), (watching.clone(), ("1".to_owned(), watching)));
    server.put("/kv/a/1", "{\r\n\n\"text\":\r\"two\\nlines\"\n}").await.ok();
    server.put("/kv/b", "1").await.ok();
    server.delete("/kv/a/1").await.ok();

    let value = json!({ "text": "two\nlines" });
    let mut item = json!({ "key": "a/1", "value": value, "create_revision": 2, "mod_revision": 2, "version": 1 });
    // The line breaks of the document cannot be in `value`.
    item["value_base64"] = json!("ew0KCiJ0ZXh0IjoNInR3b1xubGluZXMiCn0=");
    let mut put = item.clone();
    put["type"] = json!("put");
    put["last"] = json!(true);
    assert_eq!((lines.next().await, events.event().await), (put.clone(), ("2".to_owned(), put)));
    let mut delete = json!({ "type": "delete", "key": "a/1", "mod_revision": 4, "last": true });
    assert_eq!(events.event().await, ("4".to_owned(), delete.clone()));
    delete["prev"] = item;
    assert_eq!(lines.next().await, delete);
}

#[tokio::test]
async fn a_watch_resumes_exactly_after_any_event() {
    let server = Server::start().await;
    let mut live = WatchClient::open(&server, "prefix=a", &[EVENTS]).await;
    put_all(&server, &["a3", "b", "a1", "a2", "c"]).await;
    put_all(&server, &["a9", "a0"]).await;
    server.post_ok("/txn", json!({ "then": [{ "delete": { "prefix": "", "all": true } }] })).await;
    put_all(&server, &["a"]).await;
    let mut all = Vec::new();
    for _ in 0..12 {
        all.push(live.event().await);
    }
    let ids = ["1", "2.1", "2.2", "2", "3.1", "3", "4.1", "4.2", "4.3", "4.4", "4", "5"];
    assert_eq!(Vec::from_iter(all.iter().map(|(id, _)| id)), ids);
    assert!(all[1..].iter().all(|(id, event)| event.get("last").is_some() != id.contains('.')));
    // Another router has no ring of recent events, and reads the history.
    let other = Server { node: server.node.clone(), app: quorate_server::app(server.node.clone(), LIMITS) };
    for server in [&server, &other] {
        for (at, id) in ids.into_iter().enumerate() {
            let mut resumed =
                WatchClient::open(server, "prefix=a&from_revision=1", &[EVENTS, ("last-event-id", id)]).await;
            assert_eq!(resumed.event().await.0, id, "a second disconnect must lose nothing either");
            for expected in &all[at + 1..] {
                assert_eq!(&resumed.event().await, expected, "after {id}");
            }
        }
    }
}

#[tokio::test]
async fn revision_sent_in_chunks_has_one_last_event() {
    let server = Server::start().await;
    let server = Server { app: quorate_server::app(server.node.clone(), Limits::default()), ..server };
    for key in 0..5 {
        server.put(&format!("/kv/{key}"), format!("\"{}\"", "x".repeat(900_000))).await.ok();
    }
    let mut watch = WatchClient::open(&server, "prev=true", &[EVENTS]).await;
    server.post_ok("/txn", json!({ "then": [{ "delete": { "prefix": "", "all": true } }] })).await;
    for id in ["5", "6.1", "6.2", "6.3", "6.4", "6"] {
        assert_eq!(watch.event().await.0, id);
    }
}

#[tokio::test]
async fn idle_watch_reports_progress_and_ends_when_the_node_stops() {
    let server = Server::start().await;
    let mut watch = WatchClient::open(&server, "key=a&from_revision=2", &[]).await;
    assert_eq!(watch.any().await["revision"], 1);
    server.put("/kv/b", "1").await.ok();
    assert_eq!(watch.any().await, json!({ "type": "progress", "revision": 2 }));
    server.node.stop().await.expect("it stops");
    let last = watch.next().await;
    assert_eq!((&last["type"], &last["problem"]["type"]), (&json!("error"), &json!("urn:quorate:problem:stopping")));
    assert_eq!((last["problem"].get("outcome"), watch.line().await), (None, None));
}

#[tokio::test]
async fn watch_from_a_compacted_or_future_revision_is_rejected() {
    for writes in [1, 2] {
        let server = Server::start().await;
        for _ in 0..writes {
            server.put("/kv/a", "1").await.ok();
        }
        let first = WatchClient::open(&server, "from_revision=1", &[]).await.first_change().await;
        assert_eq!(first["mod_revision"], 1, "the history has the first write: {first}");
        server.get(&format!("/watch?from_revision={}", writes + 2)).await.problem(400, "future-revision");
    }
    let server = Server::start().await;
    for key in ["a", "b", "c"] {
        put_all(&server, &[key]).await;
    }
    let mut overtaken = WatchClient::open(&server, "from_revision=1", &[]).await;
    let compact = Request::post("/v3/kv/compaction").body(Body::from(r#"{"revision": 3}"#)).expect("a request");
    assert_eq!(server.app.clone().oneshot(compact).await.expect("a response").status(), 200);
    assert_eq!(overtaken.next().await["type"], "watching");
    let problem = &overtaken.next().await["problem"];
    assert_eq!((&problem["status"], &problem["begins"], overtaken.line().await), (&json!(410), &json!(3), None));
    assert_eq!(server.get("/watch?from_revision=2").await.problem(410, "compacted")["begins"], 3);
    let mut kept = WatchClient::open(&server, "from_revision=3", &[]).await;
    assert_eq!(kept.next().await, json!({ "type": "watching", "revision": 2, "current": 4 }));
    assert_eq!(kept.next().await["key"], "b");
}

#[tokio::test]
async fn invalid_watch_requests_are_rejected() {
    let server = Server::start().await;
    for query in ["key=a&prefix=a", "from_revision=x", "from_revision=-1", "prev=yes", "revision=1"] {
        server.call(request(query, &[])).await.problem(400, "invalid-query");
    }
    server.get("/watch?key=").await.problem(400, "invalid-key");
    for id in ["x", "0.1", "1.", "1.2.3", "-1", "18446744073709551616"] {
        assert_detail(
            &server.call(request("", &[("last-event-id", id)])).await.problem(400, "invalid-request"),
            "42.3",
        );
    }
    for id in ["2.1", "18446744073709551615", "18446744073709551615.1"] {
        server.call(request("", &[("last-event-id", id)])).await.problem(400, "future-revision");
    }
}

#[tokio::test]
async fn watch_resumes_inside_a_fragmented_revision() {
    let server = Server::start().await.with_small_budgets();
    let mut live = WatchClient::open(&server, "prefix=a", &[EVENTS]).await;
    // The watch has two of every three keys, and not the last one.
    let keys = Vec::from_iter((0..120).map(|number| format!("{}{number}", ["a", "a", "b"][number % 3])));
    put_all(&server, &Vec::from_iter(keys.iter().map(String::as_str))).await;
    put_all(&server, &["a"]).await;
    let mut all = Vec::new();
    for _ in 0..82 {
        all.push(live.event().await);
    }
    let ids =
        [vec!["1".to_owned()], (1..80).map(|events| format!("2.{events}")).collect(), vec!["2".into(), "3".into()]];
    assert_eq!(Vec::from_iter(all.iter().map(|(id, _)| id.clone())), ids.concat());
    assert!(all[1..].iter().all(|(id, event)| event.get("last").is_some() != id.contains('.')));
    let watched = keys.iter().filter(|key| key.starts_with('a'));
    assert!(all[1..].iter().zip(watched).all(|((_, event), key)| event["key"] == **key));
    for (at, (id, _)) in all.iter().enumerate().take(81) {
        let mut resumed = WatchClient::open(&server, "prefix=a", &[EVENTS, ("last-event-id", id)]).await;
        assert_eq!(&resumed.event().await.0, id);
        for expected in &all[at + 1..] {
            assert_eq!(&resumed.event().await, expected, "after {id}");
        }
    }
}
