//! A client that reads and writes the same keys in three dialects.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use e2e::http::{self, Response, SendError};
use e2e::{Random, kv, pause};
use quorate_check::history::{Consistency, Item, Op, Outcome};
use serde_json::{Value, json};

use super::{CLIENTS, SharedHistory};

/// The dialect of each node.
pub const DIALECTS: [&str; 3] = ["raftexample", "hraftd", "raftstarter"];
pub const RAFTEXAMPLE: usize = 0;
pub const HRAFTD: usize = 1;
const RAFTSTARTER: usize = 2;

/// The dialects report no revisions, and the linearizability check reads none.
const NO_REVISION: u64 = 0;

/// Sends requests until the history is stopped.
pub fn run(record: &SharedHistory, number: u64, ports: &[u16], mut random: Random) {
    // Some clients time out early, so that their outcomes are unknown.
    let timeout = Duration::from_millis(if number.is_multiple_of(3) { 100 } else { 6000 });
    let nodes = ports.iter().map(|port| http::Client::new(*port, timeout)).collect();
    let mut client = DialectClient { record, number, nodes, serial: 0, has_pending_delete: false };
    while !record.is_stopped.load(Ordering::Relaxed) {
        let keys = random.shuffled((0..CLIENTS).map(|key| format!("k/{key}")).collect());
        let any_node = random.below(DIALECTS.len());
        // raftexample writes one key at a time, and its `DELETE` removes a node.
        let json_node = random.pick(&[HRAFTD, RAFTSTARTER]);
        match random.below(6) {
            0 => client.put_and_delete(json_node),
            1 => _ = client.put(json_node, &keys[..2]),
            2 => _ = client.put(any_node, &keys[..1]),
            _ => client.get(any_node, &keys[0]),
        }
        pause(Duration::from_millis(2 + random.number() % 6));
    }
}

struct DialectClient<'a> {
    record: &'a SharedHistory,
    number: u64,
    nodes: Vec<http::Client>,
    serial: u64,
    /// Whether an earlier delete may still take effect.
    has_pending_delete: bool,
}

impl DialectClient<'_> {
    /// Writes the keys in one request. Returns whether it was acknowledged.
    fn put(&mut self, node: usize, keys: &[String]) -> bool {
        let mut values = BTreeMap::new();
        let mut operations = Vec::new();
        // In a history, a client has one operation in flight, so each further key needs another client number.
        for (key, client) in keys.iter().zip((self.number..).step_by(CLIENTS)) {
            self.serial += 1;
            let text = format!("{}.{}", self.number, self.serial);
            let op = Op::Put { key: key.clone(), value: json!(text).to_string(), guard: None };
            operations.push(self.record.invoke(client, op));
            values.insert(key, text);
        }
        let sent = if node == RAFTEXAMPLE {
            self.nodes[node].send("PUT", &path(node, &keys[0]), Some(values[&keys[0]].as_bytes()))
        } else {
            self.nodes[node].send("POST", "/key", Some(json!(values).to_string().as_bytes()))
        };
        let outcome =
            failure(sent).unwrap_or(Outcome::Put { revision: NO_REVISION, create_revision: None, version: None });
        for index in operations {
            self.record.complete(index, outcome.clone());
        }
        matches!(outcome, Outcome::Put { .. })
    }

    /// The checker must know whether a delete found its key, and the response does not say. So only one client deletes
    /// each key, and only after it has written the key.
    fn put_and_delete(&mut self, node: usize) {
        let key = format!("k/{}", self.number);
        if self.has_pending_delete || !self.put(node, std::slice::from_ref(&key)) {
            return;
        }
        let index = self.record.invoke(self.number, Op::Delete { key: key.clone(), guard: None });
        let sent = self.nodes[node].send("DELETE", &path(node, &key), None);
        let outcome = failure(sent).unwrap_or(Outcome::Delete { revision: NO_REVISION, deleted: true });
        self.has_pending_delete = outcome == Outcome::Unknown;
        self.record.complete(index, outcome);
    }

    fn get(&mut self, node: usize, key: &str) {
        let op = Op::Get { key: key.to_owned(), consistency: Consistency::Linearizable, revalidates: false };
        let index = self.record.invoke(self.number, op);
        let outcome = match self.nodes[node].get(&path(node, key)) {
            Ok(response) if response.status < 500 => {
                let item = value(node, key, &response).map(|value| Item::new(key, value.to_string(), NO_REVISION));
                Outcome::Get { revision: NO_REVISION, item }
            }
            _ => Outcome::NotApplied,
        };
        self.record.complete(index, outcome);
    }
}

fn path(node: usize, key: &str) -> String {
    if node == RAFTEXAMPLE { format!("/{key}") } else { format!("/key/{key}") }
}

/// The value in the response to a read. Each dialect reports a missing key differently.
fn value(node: usize, key: &str, response: &Response) -> Option<Value> {
    let field = || response.json().get(key).cloned().expect("the response names the key");
    match (node, response.status) {
        (RAFTEXAMPLE, 404) => None,
        (RAFTEXAMPLE, 200) => Some(json!(response.text())),
        (HRAFTD, 200) => Some(field()).filter(|value| value != ""),
        (RAFTSTARTER, 200) => Some(field()).filter(|value| !value.is_null()),
        _ => panic!("unexpected response {} {}", response.status, response.text()),
    }
}

/// The outcome of a write, unless it was acknowledged. Errors have the format of the REST API.
fn failure(sent: Result<Response, SendError>) -> Option<Outcome> {
    match sent {
        Ok(response) if matches!(response.status, 200 | 204) => None,
        Ok(response) => {
            kv::assert_outage(&response);
            match response.json()["outcome"].as_str() {
                Some("not-applied") => Some(Outcome::NotApplied),
                Some("unknown") => Some(Outcome::Unknown),
                _ => panic!("a failed write without an outcome: {}", response.text()),
            }
        }
        Err(SendError::NotSent(_)) => Some(Outcome::NotApplied),
        Err(SendError::Lost(_)) => Some(Outcome::Unknown),
    }
}
