//! A client of the dialect APIs in `docs/src/reference/dialects.md`. The three nodes of one cluster speak three
//! dialects, and all read and write the same keys.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use e2e::http::Response;
use serde_json::value::RawValue;

use super::history::{Condition, Key, KeyLabel, ObservedState, Operation, UnversionedRead, Write, WriteOutcome};
use super::http::{Connection, RequestError};
use super::random::{Rng, encoded};
use super::responses::{self, abbreviate};

/// The dialect of each node.
pub const DIALECTS: [&str; 3] = ["raftexample", "hraftd", "raftstarter"];

/// A client of all three dialects.
pub struct DialectClient {
    pub name: String,
    pub clock: Instant,
    pub rng: Rng,
    pub keys: Vec<Key>,
    /// Connections to each node's dialect API.
    pub dialects: Vec<Connection>,
    /// Connections to each node's REST API.
    pub nodes: Vec<Connection>,
    pub history: Vec<Operation>,
}

impl DialectClient {
    /// Sends one request, then reads the written keys through the REST API, which has revisions.
    pub fn step(&mut self) {
        let keys = [self.rng.pick(&self.keys).clone(), self.rng.pick(&self.keys).clone()];
        // raftexample uses the raw path as the key, so only these keys are the same in all APIs.
        let is_plain = keys[0].iter().all(|byte| byte.is_ascii_alphanumeric() || b"./".contains(byte));
        let node = *self.rng.pick(if is_plain { &[0, 1, 2] } else { &[1, 2] });
        let written = match self.rng.below(5) {
            0 | 1 => return self.get(node, &keys[0]),
            2 => self.delete(node, &keys[0]),
            3 if node != 0 && keys[0] != keys[1] => self.put(node, &keys),
            _ => self.put(node, &keys[..1]),
        };
        for key in written {
            self.read_back(node, &key);
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.clock.elapsed().as_nanos()).expect("a run is shorter than a century")
    }

    fn path(&mut self, node: usize, key: &Key) -> String {
        match node {
            0 => format!("/{}", String::from_utf8_lossy(key)),
            _ => format!("/key/{}", encoded(key, &mut self.rng)),
        }
    }

    fn request(
        &mut self,
        node: usize,
        method: &str,
        path: &str,
        body: Option<&[u8]>,
    ) -> (u64, Result<Response, RequestError>, u64) {
        let timeout = Duration::from_millis(*self.rng.pick(&[100, 6000, 6000]));
        let started = self.now();
        let response = self.dialects[node].request(method, path, &[], body, timeout);
        (started, response, self.now())
    }

    /// Writes one value, or two at once.
    fn put(&mut self, node: usize, keys: &[Key]) -> Vec<Key> {
        let writer = format!("{}-{}", self.name, self.history.len());
        let (method, path, body, values) = if node == 0 {
            let path = self.path(node, &keys[0]);
            // The REST API has a special representation for bytes that are not text.
            let bytes = [b"\xff", writer.as_bytes()].concat();
            let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            match self.rng.one_in(3) {
                true => ("PUT", path, bytes, vec![format!("{{\"bytes\":\"{digits}\"}}")]),
                false => ("PUT", path, writer.clone().into_bytes(), vec![format!("\"{writer}\"")]),
            }
        } else {
            let values: Vec<_> = (0..keys.len()).map(|index| format!("\"{writer}-{index}\"")).collect();
            let names = keys.iter().map(|key| serde_json::Value::from(String::from_utf8_lossy(key)).to_string());
            let fields: Vec<_> = names.zip(&values).map(|(name, value)| format!("{name}: {value}")).collect();
            ("POST", "/key".to_owned(), format!("{{{}}}", fields.join(", ")).into_bytes(), values)
        };
        let (started, response, ended) = self.request(node, method, &path, Some(&body));
        let Some((outcome, malformed)) = outcome(response) else { return Vec::new() };
        for (key, value) in keys.iter().zip(values) {
            let name = format!("{writer} ({method} {} for {})", KeyLabel(key), DIALECTS[node]);
            let write = Write { key: key.clone(), value: Some(value), condition: Condition::None, outcome };
            self.history.push(Operation {
                name,
                started,
                ended,
                write: Some(write),
                view: None,
                unversioned: None,
                malformed: malformed.clone(),
            });
        }
        keys.to_vec()
    }

    fn delete(&mut self, node: usize, key: &Key) -> Vec<Key> {
        if node == 0 {
            // In raftexample, `DELETE` removes a node.
            return Vec::new();
        }
        let path = self.path(node, key);
        let (started, response, ended) = self.request(node, "DELETE", &path, None);
        let Some((outcome, malformed)) = outcome(response) else { return Vec::new() };
        let name = format!("{}-{} (DELETE {} for {})", self.name, self.history.len(), KeyLabel(key), DIALECTS[node]);
        let write = Write { key: key.clone(), value: None, condition: Condition::None, outcome };
        self.history.push(Operation {
            name,
            started,
            ended,
            write: Some(write),
            view: None,
            unversioned: None,
            malformed,
        });
        vec![key.clone()]
    }

    fn get(&mut self, node: usize, key: &Key) {
        let path = self.path(node, key);
        let (started, response, ended) = self.request(node, "GET", &path, None);
        let value = match response {
            Ok(response) if response.status == 404 && node == 0 => Ok(None),
            Ok(response) if response.status == 200 && node == 0 => Ok(Some(raw(&response.body))),
            Ok(response) if response.status == 200 => field(&response, node),
            Ok(response) if response.status >= 500 => return,
            Ok(response) => Err(format!("unexpected response {}", response.status)),
            Err(_) => return,
        };
        let name = format!("{}-{} (GET {} for {})", self.name, self.history.len(), KeyLabel(key), DIALECTS[node]);
        let malformed = value.as_ref().err().cloned();
        let unversioned = value.ok().map(|value| UnversionedRead { key: key.clone(), value });
        self.history.push(Operation { name, started, ended, write: None, view: None, unversioned, malformed });
    }

    fn read_back(&mut self, node: usize, key: &Key) {
        let path = format!("/kv/{}", encoded(key, &mut self.rng));
        let started = self.now();
        let Ok(response) = self.nodes[node].request("GET", &path, &[], None, Duration::from_secs(6)) else { return };
        let ended = self.now();
        let name = format!("{}-{} (GET {} at node {node})", self.name, self.history.len(), KeyLabel(key));
        let view: Result<Option<ObservedState>, _> = responses::parse_get(&response, key, false);
        let malformed = view.as_ref().err().cloned();
        self.history.push(Operation {
            name,
            started,
            ended,
            write: None,
            view: view.ok().flatten(),
            unversioned: None,
            malformed,
        });
    }
}

/// The outcome of a write, and any defect of the response. Errors have the format of the REST API. Returns `None` if
/// the node is down.
fn outcome(response: Result<Response, RequestError>) -> Option<(WriteOutcome, Option<String>)> {
    match response {
        Ok(response) if matches!(response.status, 200 | 204) => Some((WriteOutcome::Acknowledged, None)),
        Ok(response) => match responses::parse_write(&response, &Vec::new(), None) {
            Ok((outcome, _)) => Some((outcome, None)),
            Err(malformed) => Some((WriteOutcome::Unknown, Some(malformed))),
        },
        Err(RequestError::Lost) => Some((WriteOutcome::Unknown, None)),
        Err(RequestError::NotSent) => {
            e2e::pause(Duration::from_millis(5));
            None
        }
    }
}

/// A raw value as the REST API shows it. No text in this test needs escaping.
fn raw(body: &[u8]) -> String {
    match std::str::from_utf8(body) {
        Ok(text) => format!("\"{text}\""),
        Err(_) => format!("{{\"bytes\":\"{}\"}}", body.iter().map(|byte| format!("{byte:02x}")).collect::<String>()),
    }
}

/// The value in `{"key": value}`.
fn field(response: &Response, node: usize) -> Result<Option<String>, String> {
    let fields: BTreeMap<String, &RawValue> =
        serde_json::from_slice(&response.body).map_err(|error| error.to_string())?;
    let value = fields.into_values().next().ok_or("an empty object")?.get();
    let nothing = if node == 1 { "\"\"" } else { "null" };
    Ok((value != nothing).then(|| abbreviate(value)))
}
