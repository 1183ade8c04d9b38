//! A client that sends random requests to random nodes, one at a time, and records the results.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::history::{Condition, Key, KeyLabel, ObservedState, Operation, SeenKey, Write, WriteOutcome};
use super::http::{Connection, RequestError};
use super::random::{Rng, document, encoded};
use super::responses;

/// A client and its part of the history.
pub struct Client {
    name: String,
    clock: Instant,
    rng: Rng,
    keys: Vec<Key>,
    nodes: Vec<Connection>,
    /// The tag of each key when this client last saw it.
    tags: BTreeMap<Key, u64>,
    /// The suffix after the revision in an `ETag`.
    cluster: Option<String>,
    /// The recorded operations.
    pub history: Vec<Operation>,
}

impl Client {
    /// A client of the nodes with these ports.
    pub fn new(name: String, clock: Instant, rng: Rng, keys: Vec<Key>, ports: &[u16]) -> Self {
        let nodes = ports.iter().map(|port| Connection::new(*port)).collect();
        Self { name, clock, rng, keys, nodes, tags: BTreeMap::new(), cluster: None, history: Vec::new() }
    }

    /// Sends one request, or several for a listing.
    pub fn step(&mut self) {
        let node = *self.rng.pick(&(0..self.nodes.len()).collect::<Vec<_>>());
        // Half of the requests go to a few hot keys, to create contention.
        let few = if self.rng.one_in(2) { 6 } else { self.keys.len() };
        let key = self.rng.pick(&self.keys[..few]).clone();
        let stale = self.rng.one_in(4);
        match self.rng.below(100) {
            0..45 => self.write(node, key, true),
            45..60 => self.write(node, key, false),
            60..88 => self.read(node, key, stale),
            88..90 => self.invalid_write(node, &key),
            _ => {
                let end = self.rng.below(3).min(u64::try_from(key.len()).unwrap_or(0));
                let prefix = key[..usize::try_from(end).unwrap_or(0)].to_vec();
                let limit = *self.rng.pick(&[None, Some(1), Some(2), Some(7), Some(1000)]);
                self.list(node, &prefix, limit, stale);
            }
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.clock.elapsed().as_nanos()).expect("a run is shorter than a century")
    }

    /// Most requests outlast an election. Some time out early, so that their outcomes are unknown.
    fn timeout(&mut self) -> Duration {
        Duration::from_millis(*self.rng.pick(&[50, 500, 6000, 6000]))
    }

    /// A `PUT`, or a `DELETE`.
    fn write(&mut self, node: usize, key: Key, puts: bool) {
        let writer = format!("{}-{}", self.name, self.history.len());
        let value = puts.then(|| document(&writer, &mut self.rng));
        let (condition, headers) = self.condition(&key);
        let target = format!("/kv/{}", encoded(&key, &mut self.rng));
        let method = if puts { "PUT" } else { "DELETE" };
        let timeout = self.timeout();
        let started = self.now();
        let response =
            self.nodes[node].request(method, &target, &headers, value.as_ref().map(String::as_bytes), timeout);
        let ended = self.now();
        let parsed = match response {
            Ok(response) => responses::parse_write(&response, &key, value.as_ref()),
            // The node is down. The next request probably goes to another node.
            Err(RequestError::NotSent) => return e2e::pause(Duration::from_millis(5)),
            Err(RequestError::Lost) => Ok((WriteOutcome::Unknown, None)),
        };
        let malformed = parsed.as_ref().err().cloned();
        let (outcome, view) = parsed.unwrap_or((WriteOutcome::Unknown, None));
        self.record_tags(view.as_ref());
        let name = format!("{writer} ({method} {} at node {node}, {condition:?})", KeyLabel(&key));
        let write = Write { key, value: value.as_deref().map(responses::abbreviate), condition, outcome };
        self.history.push(Operation { name, started, ended, write: Some(write), view, unversioned: None, malformed });
    }

    /// A random condition, and the header that expresses it.
    fn condition(&mut self, key: &Key) -> (Condition, Vec<(&'static str, String)>) {
        let tag = self.tags.get(key).copied().unwrap_or(1);
        let cluster = self.cluster.clone().unwrap_or_default();
        let (matching, other) = ("If-Match", "If-None-Match");
        match self.rng.below(16) {
            0..3 => (Condition::Tag(tag), vec![(matching, format!("\"{tag}{cluster}\""))]),
            3 => (Condition::Tag(tag), vec![(matching, format!("\"{tag}\""))]),
            4 => (Condition::NotTag(tag), vec![(other, format!("\"{tag}{cluster}\""))]),
            5 => (Condition::Exists, vec![(matching, "*".to_owned())]),
            6..8 => (Condition::Absent, vec![(other, "*".to_owned())]),
            // A tag of another cluster, which matches no key.
            8 if cluster != "-0badc0de" => (Condition::Tag(0), vec![(matching, format!("\"{tag}-0badc0de\""))]),
            _ => (Condition::None, Vec::new()),
        }
    }

    fn read(&mut self, node: usize, key: Key, stale: bool) {
        let tag = self.tags.get(&key).copied().filter(|_| self.rng.one_in(3));
        let header = *self.rng.pick(&["If-Match", "If-None-Match"]);
        let cluster = self.cluster.clone().unwrap_or_default();
        let headers: Vec<_> = tag.iter().map(|tag| (header, format!("\"{tag}{cluster}\""))).collect();
        let mut target = format!("/kv/{}", encoded(&key, &mut self.rng));
        target += if stale { "?consistency=stale" } else { "" };
        let timeout = self.timeout();
        let started = self.now();
        let response = self.nodes[node].request("GET", &target, &headers, None, timeout);
        let ended = self.now();
        let name = format!("{}-{} (GET {} at node {node}, {headers:?})", self.name, self.history.len(), KeyLabel(&key));
        let Ok(response) = response else { return };
        let parsed = responses::parse_get(&response, &key, stale);
        let mut malformed = parsed.as_ref().err().cloned();
        let view = parsed.ok().flatten();
        // 304 and 412 are required for these conditions, and invalid otherwise.
        let modified = view.as_ref().and_then(|view| view.found.get(&key)).map(SeenKey::tag);
        let expected = match (modified, tag) {
            (Some(modified), Some(tag)) if header == "If-None-Match" && modified == tag => 304,
            (Some(modified), Some(tag)) if header == "If-Match" && modified != tag => 412,
            (Some(_), _) => 200,
            // The reference does not specify `If-Match` on a missing key.
            (None, Some(_)) if header == "If-Match" && response.status == 412 => 412,
            (None, _) => 404,
        };
        if view.is_some() && response.status != expected {
            malformed = malformed.or(Some(format!("wrong status {} {:?}", response.status, response.headers)));
        }
        if let Some((_, cluster)) = response.header("etag").and_then(|tag| tag.trim_end_matches('"').split_once('-')) {
            let cluster = format!("-{cluster}");
            if *self.cluster.get_or_insert(cluster.clone()) != cluster {
                malformed = malformed.or(Some(format!("an ETag of another cluster, {cluster}")));
            }
        }
        self.record_tags(view.as_ref());
        self.history.push(Operation { name, started, ended, write: None, view, unversioned: None, malformed });
    }

    /// Reads all pages, unless a request fails.
    pub fn list(&mut self, node: usize, prefix: &Key, limit: Option<usize>, stale: bool) {
        let mut query = format!("prefix={}", encoded(prefix, &mut self.rng));
        query += &limit.map(|limit| format!("&limit={limit}")).unwrap_or_default();
        query += if stale { "&consistency=stale" } else { "" };
        let mut after: Option<(String, Key)> = None;
        // There are never more pages than keys.
        for _ in 0..=self.keys.len() {
            let (next, last) = after.unzip();
            let target = format!("/kv?{query}{}", next.map(|next| format!("&after={next}")).unwrap_or_default());
            let started = self.now();
            let response = self.nodes[node].request("GET", &target, &[], None, Duration::from_secs(6));
            let ended = self.now();
            let Ok(response) = response else { return };
            let name = format!("{}-{} (GET {target} at node {node})", self.name, self.history.len());
            let parsed = responses::parse_page(&response, prefix, last, limit.unwrap_or(100), stale);
            let malformed = parsed.as_ref().err().cloned();
            let (view, next) = parsed.ok().flatten().map(|page| (page.view, page.next)).unzip();
            self.record_tags(view.as_ref());
            self.history.push(Operation { name, started, ended, write: None, view, unversioned: None, malformed });
            after = next.flatten();
            if after.is_none() {
                return;
            }
        }
        self.record_malformed(format!("{}: a listing of {prefix:?} does not end", self.name));
    }

    /// A write with an invalid condition, which must be rejected with 400 and never ignored.
    fn invalid_write(&mut self, node: usize, key: &Key) {
        let writer = format!("{}-{}", self.name, self.history.len());
        let header = |name: &'static str, value: &str| (name, value.to_owned());
        let headers = match self.rng.below(5) {
            0 => vec![header("If-Match", "*"), header("If-None-Match", "\"1\"")],
            1 => vec![header("If-Match", "1")],
            2 => vec![header("If-Modified-Since", "Sat, 01 Jan 2000 00:00:00 GMT")],
            3 => vec![header("If-Unmodified-Since", "Sat, 01 Jan 2050 00:00:00 GMT")],
            _ => vec![header("If-Range", "\"1\"")],
        };
        let target = format!("/kv/{}", encoded(key, &mut self.rng));
        let (started, value) = (self.now(), format!("\"{writer}\""));
        let response =
            self.nodes[node].request("PUT", &target, &headers, Some(value.as_bytes()), Duration::from_secs(6));
        let ended = self.now();
        let malformed = match response {
            Ok(response) if response.status != 400 && response.status != 503 => {
                Some(format!("status {} for a condition that does not exist", response.status))
            }
            _ => None,
        };
        let write = Write {
            key: key.clone(),
            value: Some(value),
            condition: Condition::None,
            outcome: WriteOutcome::NotApplied,
        };
        let name = format!("{writer} (PUT {} at node {node}, {headers:?})", KeyLabel(key));
        self.history.push(Operation {
            name,
            started,
            ended,
            write: Some(write),
            view: None,
            unversioned: None,
            malformed,
        });
    }

    /// Records tags. The tags of deleted keys are kept: a condition with such a tag must fail.
    fn record_tags(&mut self, view: Option<&ObservedState>) {
        for (key, seen) in view.iter().flat_map(|view| &view.found) {
            self.tags.insert(key.clone(), seen.tag());
        }
    }

    fn record_malformed(&mut self, malformed: String) {
        let now = self.now();
        self.history.push(Operation {
            name: self.name.clone(),
            started: now,
            ended: now,
            write: None,
            view: None,
            unversioned: None,
            malformed: Some(malformed),
        });
    }
}
