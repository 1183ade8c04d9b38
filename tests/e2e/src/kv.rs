//! A client of one node's REST key-value API.

use std::time::Duration;

use serde_json::Value;

use crate::http::{self, Response, SendError};

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KvOutcome<T> {
    /// The request succeeded.
    Done(T),
    /// The request had no effect and never will. All failed reads have this outcome.
    NotApplied(String),
    /// The request may have taken effect, or may take effect later.
    Unknown(String),
}

impl<T> KvOutcome<T> {
    /// The result of a request that succeeded.
    ///
    /// # Errors
    /// The reason for the failure.
    pub fn done(self) -> Result<T, String> {
        match self {
            Self::Done(done) => Ok(done),
            Self::NotApplied(why) | Self::Unknown(why) => Err(why),
        }
    }
}

/// The result of a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Put {
    /// The store's revision.
    pub revision: u64,
    /// The revision that created the key.
    pub create_revision: u64,
    /// The number of writes since the key was created.
    pub version: u64,
}

/// The result of a write whose precondition failed. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailedCondition {
    /// The store's revision.
    pub revision: u64,
    /// The revision that last changed the key, if it exists.
    pub mod_revision: Option<u64>,
}

/// The result of a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delete {
    /// The store's revision.
    pub revision: u64,
    /// Whether the key existed.
    pub deleted: bool,
}

/// A key with its value, a JSON document.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the API's names")]
pub struct KvItem {
    pub key: String,
    pub value: String,
    pub create_revision: u64,
    pub mod_revision: u64,
    pub version: u64,
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadResult<T> {
    /// The store's revision.
    pub revision: u64,
    /// The data that was read.
    pub found: T,
}

/// A client of one node. The caller percent-encodes keys and prefixes.
#[derive(Debug)]
pub struct Client {
    http: http::Client,
    expects_only_outages: bool,
}

impl Client {
    /// Creates a client for the API at `port` with a per-request timeout.
    pub fn new(port: u16, timeout: Duration) -> Self {
        Self { http: http::Client::new(port, timeout), expects_only_outages: false }
    }

    /// Makes the client check each error with [`assert_outage`].
    pub fn expecting_only_outages(self) -> Self {
        Self { expects_only_outages: true, ..self }
    }

    /// Writes a value, a JSON document.
    pub fn put(&mut self, key: &str, value: &str) -> KvOutcome<Put> {
        let sent = self.send("PUT", &format!("/kv/{key}"), &[], Some(value.as_bytes()));
        write_outcome(sent, |body| put(&body))
    }

    /// Writes a value if the precondition, a header name and value, holds.
    pub fn put_if(
        &mut self,
        key: &str,
        value: &str,
        precondition: (&str, &str),
    ) -> KvOutcome<Result<Put, FailedCondition>> {
        match self.send("PUT", &format!("/kv/{key}"), &[precondition], Some(value.as_bytes())) {
            Ok(response) if response.status == 412 => {
                assert_eq!(response.json()["outcome"], "not-applied", "{response:?}");
                let revision = |tag: &str| tag.trim_matches('"').split('-').next()?.parse().ok();
                let tag = response.header("etag").map(|tag| revision(tag).expect("a revision in quotes"));
                KvOutcome::Done(Err(FailedCondition {
                    revision: number(&response.json()["revision"]),
                    mod_revision: tag,
                }))
            }
            sent => write_outcome(sent, |body| Ok(put(&body))),
        }
    }

    /// Removes a key.
    pub fn delete(&mut self, key: &str) -> KvOutcome<Delete> {
        let sent = self.send("DELETE", &format!("/kv/{key}"), &[], None);
        let deleted = |body: &Value| body["deleted"].as_bool().expect("deleted is true or false");
        write_outcome(sent, |body| Delete { revision: number(&body["revision"]), deleted: deleted(&body) })
    }

    /// Reads a key; `stale` asks for `consistency=stale`.
    pub fn get(&mut self, key: &str, stale: bool) -> KvOutcome<ReadResult<Option<KvItem>>> {
        let consistency = if stale { "stale" } else { "linearizable" };
        let response = match check_read(self.send("GET", &format!("/kv/{key}?consistency={consistency}"), &[], None)) {
            Ok(response) => response,
            Err(why) => return KvOutcome::NotApplied(why),
        };
        if response.status == 404 {
            assert_eq!(response.problem().as_deref(), Some("key-not-found"), "{response:?}");
        }
        assert_eq!(response.header("quorate-consistency"), Some(consistency), "{response:?}");
        let found = (response.status == 200).then(|| KvItem {
            key: key.to_owned(),
            value: response.text().to_owned(),
            create_revision: header(&response, "quorate-create-revision"),
            mod_revision: header(&response, "quorate-mod-revision"),
            version: header(&response, "quorate-version"),
        });
        KvOutcome::Done(ReadResult { revision: header(&response, "quorate-revision"), found })
    }

    /// Lists a prefix, which must have fewer than 1000 keys. Values are reserialized by serde_json.
    pub fn list(&mut self, prefix: &str, stale: bool) -> KvOutcome<ReadResult<Vec<KvItem>>> {
        let consistency = if stale { "stale" } else { "linearizable" };
        let target = format!("/kv?limit=1000&consistency={consistency}&prefix={prefix}");
        let response = match check_read(self.send("GET", &target, &[], None)) {
            Ok(response) => response,
            Err(why) => return KvOutcome::NotApplied(why),
        };
        assert_eq!((response.status, response.header("quorate-consistency")), (200, Some(consistency)));
        let body = response.json();
        assert_eq!(body["next"], Value::Null, "more than one page");
        assert_eq!(number(&body["revision"]), header(&response, "quorate-revision"));
        let items = body["items"].as_array().expect("items is a list").iter().map(|item| KvItem {
            key: item["key"].as_str().expect("a key is a string").to_owned(),
            value: item["value"].to_string(),
            create_revision: number(&item["create_revision"]),
            mod_revision: number(&item["mod_revision"]),
            version: number(&item["version"]),
        });
        KvOutcome::Done(ReadResult { revision: number(&body["revision"]), found: items.collect() })
    }

    fn send(
        &mut self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: Option<&[u8]>,
    ) -> Result<Response, SendError> {
        let response = self.http.send_with(method, target, headers, body)?;
        if self.expects_only_outages && !matches!(response.status, 200 | 404 | 412) {
            assert_outage(&response);
        }
        Ok(response)
    }
}

/// Asserts that a crash, a partition or a membership change explains an error, and that it has the documented form.
pub fn assert_outage(response: &Response) {
    let is_documented = match response.problem().unwrap_or_default().as_str() {
        "no-leader" | "leader-changed" | "unreachable" | "timeout" | "overloaded" | "stopping" | "removed"
        | "not-admitted" | "not-ready" => response.status == 503 && response.header("retry-after").is_some(),
        "outcome-unknown" => response.status == 504 && response.json()["outcome"] == "unknown",
        _ => false,
    };
    assert!(is_documented, "unexpected response {} {} {:?}", response.status, response.text(), response.headers);
}

fn put(body: &Value) -> Put {
    let number = |name: &str| number(&body[name]);
    Put { revision: number("revision"), create_revision: number("create_revision"), version: number("version") }
}

/// Every failed write must report its outcome: not applied, or unknown.
fn write_outcome<T>(sent: Result<Response, SendError>, done: impl FnOnce(Value) -> T) -> KvOutcome<T> {
    match sent {
        Ok(response) if response.status == 200 => KvOutcome::Done(done(response.json())),
        Ok(response) => {
            let why = format!("{} {}", response.status, response.text());
            assert!(response.problem().is_some(), "not a problem: {why}");
            match response.json()["outcome"].as_str() {
                Some("not-applied") => KvOutcome::NotApplied(why),
                Some("unknown") => KvOutcome::Unknown(why),
                _ => panic!("a failed write without an outcome: {why}"),
            }
        }
        Err(SendError::NotSent(error)) => KvOutcome::NotApplied(format!("not connected: {error}")),
        Err(SendError::Lost(error)) => KvOutcome::Unknown(format!("connection lost: {error}")),
    }
}

/// Passes on responses with status 200 or 404, and turns all others into errors.
fn check_read(sent: Result<Response, SendError>) -> Result<Response, String> {
    match sent {
        Ok(response) if matches!(response.status, 200 | 404) => Ok(response),
        Ok(response) => {
            assert!(response.problem().is_some(), "not a problem: {response:?}");
            Err(format!("{} {}", response.status, response.text()))
        }
        Err(failure) => Err(format!("{failure:?}")),
    }
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| panic!("not a number: {value}"))
}

fn header(response: &Response, name: &str) -> u64 {
    let value = response.header(name).unwrap_or_else(|| panic!("no {name}: {response:?}"));
    value.parse().unwrap_or_else(|_| panic!("{name} is not a number: {value}"))
}
