//! Users, passwords and tokens. The JSON gateway configures both servers alike.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_store::{Error, Range, Store};
use serde_json::{Value, json};

use crate::conformance::assert_rejected;
use crate::{LONG, http_with_headers, within};

/// Runs against an empty server without authentication.
pub async fn run(url: &str) -> Result<(), Error> {
    let connect = |password: &str| Store::connect([url]).user("ann", password);
    let early = connect("secret").await?;
    let anonymous = Store::connect([url]).await?;
    early.put("app/a", "1").await?;
    let admin = Admin::enable_authentication(url).await;

    // It has connected when there were no tokens.
    early.put("app/a", "2").await?;
    assert_rejected(anonymous.get("app/a").await.err(), "call Connect::user");
    assert_rejected(connect("wrong").await.err(), "invalid user ID or password");

    let store = connect("secret").await?;
    stays_within_its_permission(&store).await?;

    let mut watch = store.watch_prefix("app/").await?;
    for version in 3..5 {
        let revision = store.put("app/a", "").await?;
        assert_eq!(within(watch.next_event()).await?.revision(), revision);
        assert_eq!(store.get("app/a").await?.map(|entry| entry.version), Some(version));
        // This invalidates the user's tokens.
        admin.post("user/changepw", json!({"name": "ann", "password": "secret"})).await;
    }
    within(store.watch_after("app/a", 1).next_event()).await?;

    admin.post("user/changepw", json!({"name": "ann", "password": "another"})).await;
    assert_rejected(store.put("app/a", "").await.err(), "invalid user ID or password");
    Ok(())
}

/// The handle's own requests need no permission beyond the keys that the caller names.
async fn stays_within_its_permission(store: &Store) -> Result<(), Error> {
    within(store.ready()).await.expect("it is ready");
    let mirror = store.mirror::<u64>("app/").await?;
    let old = store.put_with_ttl("app/b", "1", LONG).await?;
    assert_eq!(store.revision().await?, old);
    within(mirror.wait_for(old)).await?;
    assert_eq!(store.count(Range::prefix("app/")).await?, 2);
    store.campaign("app/election", "", LONG).await?.unlock().await?;
    assert_rejected(store.put("other", "").await.err(), "permission denied");
    assert_rejected(within(store.watch_after("other", old).next_event()).await.err(), "permission denied");
    Ok(())
}

pub struct Admin<'a> {
    url: &'a str,
    /// Has the token of root, once there is one.
    headers: String,
}

impl<'a> Admin<'a> {
    /// The user `ann` may read and write `app/`.
    pub async fn enable_authentication(url: &'a str) -> Self {
        let admin = Self { url, headers: String::new() };
        let [key, range_end] = ["app/", "app0"].map(|key| BASE64_STANDARD.encode(key));
        let permission = json!({"permType": "READWRITE", "key": key, "range_end": range_end});
        let root = json!({"name": "root", "password": "secret"});
        admin.post("user/add", root.clone()).await;
        admin.post("user/grant", json!({"user": "root", "role": "root"})).await;
        admin.post("role/add", json!({"name": "app"})).await;
        admin.post("role/grant", json!({"name": "app", "perm": permission})).await;
        admin.post("user/add", json!({"name": "ann", "password": "secret"})).await;
        admin.post("user/grant", json!({"user": "ann", "role": "app"})).await;
        admin.post("enable", json!({})).await;
        let response = admin.post("authenticate", root).await;
        Self { url, headers: format!("Authorization: {}\r\n", response["token"].as_str().expect("a token")) }
    }

    async fn post(&self, method: &str, body: Value) -> Value {
        let request = format!("POST /v3/auth/{method}");
        let response = http_with_headers(self.url, &request, &self.headers, &body.to_string()).await;
        let (status, body) = response.expect("a response");
        assert_eq!(status, 200, "{method}: {body}");
        serde_json::from_str(&body).expect("it is JSON")
    }
}
