//! Transactions, leases, watches and locks.

mod leases;
mod locks;
mod txn;
mod watch;

use std::time::Duration;

use super::*;
use crate::wait::{DEADLINE, until};

impl Server {
    /// The response to a successful `POST`.
    async fn post_ok(&self, uri: &str, body: Value) -> Value {
        self.post(uri, body.to_string()).await.ok().json()
    }

    /// A request with an `Idempotency-Key`.
    async fn idempotent(&self, key: &str, method: &str, uri: &str, body: &str) -> TestResponse {
        let request = Request::builder().method(method).uri(uri).header("idempotency-key", key);
        self.call(request.body(body.to_owned().into()).expect("a request")).await
    }

    async fn new_lease(&self, ttl: u32) -> String {
        self.post_ok("/leases", json!({ "ttl": ttl })).await["id"].as_str().expect("an id").to_owned()
    }

    /// Polls until a field of the response has this value.
    async fn until(&self, uri: &str, field: &str, value: Value) {
        until(&format!("{uri} has {field}: {value}"), async || self.get(uri).await.json()[field] == value).await;
    }
}

#[track_caller]
fn assert_detail(problem: &Value, words: &str) {
    assert!(problem["detail"].as_str().expect("a detail").contains(words), "no {words:?} in {problem}");
}
