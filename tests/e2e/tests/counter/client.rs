//! A REST client that fails over to another node.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use e2e::http::{self, Response, SendError};
use e2e::{DEADLINE, eventually};
use serde_json::Value;

use super::TIMEOUT;

pub struct Client {
    ports: Vec<u16>,
    http: http::Client,
    /// How many responses were replayed from an earlier attempt.
    pub replayed: u64,
}

impl Client {
    /// The client starts with the first port.
    pub fn new(ports: &[u16]) -> Self {
        Self { ports: ports.to_vec(), http: http::Client::new(ports[0], TIMEOUT), replayed: 0 }
    }

    pub fn get(&mut self, target: &str) -> Response {
        self.retry(|http| http.get(target))
    }

    /// Sends a write with an `Idempotency-Key`, retrying until success.
    pub fn post(&mut self, target: &str, key: &str, body: &Value) -> Value {
        let body = body.to_string();
        let headers = [("Idempotency-Key", key)];
        let response = self.retry(|http| http.send_with("POST", target, &headers, Some(body.as_bytes())));
        assert_eq!(response.status, 200, "{}", response.text());
        self.replayed += u64::from(response.header("idempotency-replayed").is_some());
        response.json()
    }

    fn retry(&mut self, send: impl Fn(&mut http::Client) -> Result<Response, SendError>) -> Response {
        eventually("a node responds", 2 * DEADLINE, || match send(&mut self.http) {
            Ok(response) if response.status < 500 => Ok(response),
            failed => {
                self.ports.rotate_left(1);
                self.http = http::Client::new(self.ports[0], TIMEOUT);
                Err(format!("{failed:?}"))
            }
        })
    }
}

pub fn post(target: &str, key: &str, body: &Value) -> Vec<u8> {
    http::with_header(&http::request("POST", target, Some(body.to_string().as_bytes())), ("Idempotency-Key", key))
}

/// Sends a request on a new connection, and returns the connection.
pub fn send(port: u16, request: &[u8]) -> Option<BufReader<TcpStream>> {
    let mut stream = http::connect(http::localhost(port), DEADLINE).ok()?;
    stream.write_all(request).ok()?;
    Some(BufReader::new(stream))
}

/// The server-sent events of a watch, until the connection closes. An error event has no id.
pub fn events(port: u16, query: &str, last_id: &str) -> impl Iterator<Item = (Option<String>, Value)> + use<> {
    let headers = [("Accept", "text/event-stream"), ("Last-Event-ID", last_id)];
    let stream = http::Client::new(port, DEADLINE).stream(&format!("/watch?{query}"), &headers);
    let mut id = None;
    let mut data = None;
    stream.into_iter().flat_map(|stream| stream.lines().map_while(Result::ok)).filter_map(move |line| {
        match line.split_once(": ") {
            Some(("id", value)) => id = Some(value.to_owned()),
            Some(("data", value)) => data = Some(value.to_owned()),
            _ if line.is_empty() => return Some((id.take(), serde_json::from_str(&data.take()?).expect("JSON"))),
            _ => {}
        }
        None
    })
}
