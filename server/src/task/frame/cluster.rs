//! Sends a request to the nodes of a cluster, one after another, until one of them serves it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep_until};

use super::failure::{AdminError, code};
use crate::address::Address;
use crate::client::{self, Answer, ClientError, Endpoints, Question};

/// How long a node has to answer before the next one is asked. It doubles with each round, so that a slow cluster gets its time.
const FIRST_PATIENCE: Duration = Duration::from_secs(1);
/// The pause after a round in which no node has served the request. It doubles, too.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The nodes that a command knows. It stays with the one that has answered last.
#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    nodes: Vec<Address>,
    at: usize,
    timeout: Duration,
}

/// What has gone wrong with a request so far.
#[derive(Default)]
struct Failures {
    /// The last failure at each node, by its place in the list.
    lines: BTreeMap<usize, String>,
    /// Whether some node has taken a connection.
    is_running: bool,
    may_be_applied: bool,
}

impl Cluster {
    pub(crate) fn new(api: &Endpoints, timeout: Duration) -> Self {
        Self { nodes: api.addresses().to_vec(), at: 0, timeout }
    }

    /// The node that has answered last, and is asked first.
    pub(crate) fn node(&self) -> &Address {
        &self.nodes[self.at]
    }

    pub(crate) fn next_node(&mut self) {
        self.at = (self.at + 1) % self.nodes.len();
    }

    /// The successful answer to a GET.
    pub(crate) async fn get(&mut self, target: &str) -> Result<Answer, AdminError> {
        self.ask(&Question::get(target)).await
    }

    /// The answer, if it is a success. The exit code of the error says which kind of refusal it was.
    pub(crate) async fn ask(&mut self, question: &Question) -> Result<Answer, AdminError> {
        let answer = self.send(question).await?;
        if answer.is_success() { Ok(answer) } else { Err(AdminError::from(&answer)) }
    }

    /// The first answer that another node would give, too: a success or a refusal.
    pub(crate) async fn send(&mut self, question: &Question) -> Result<Answer, AdminError> {
        let deadline = Instant::now() + self.timeout;
        let (mut failures, mut pause) = (Failures::default(), FIRST_PAUSE);
        let mut patience = if self.nodes.len() > 1 { FIRST_PATIENCE.min(self.timeout / 3) } else { self.timeout };
        loop {
            for _ in 0..self.nodes.len() {
                let left = deadline.saturating_duration_since(Instant::now());
                if left.is_zero() {
                    return Err(failures.into_error(question));
                }
                match client::ask(self.node(), question, patience.min(left)).await {
                    Ok(answer) if answer.status < 500 => return Ok(answer),
                    failed => failures.add(self, failed),
                }
                self.next_node();
            }
            // A wrong address is told at once.
            if !failures.is_running {
                return Err(failures.into_error(question));
            }
            // Clients that failed together do not come back together.
            sleep_until(deadline.min(Instant::now() + pause.mul_f64(0.5 + rand::random::<f64>()))).await;
            (pause, patience) = (PAUSE_MAX.min(pause * 2), self.timeout.min(patience * 2));
        }
    }

    /// The JSON of an answer of [`Self::node`].
    pub(crate) fn parse<T: DeserializeOwned>(&self, json: &[u8]) -> Result<T, AdminError> {
        serde_json::from_slice(json).map_err(|error| {
            let node = self.node();
            AdminError::new(format!("this version of quorate does not understand the answer of {node}: {error}"))
        })
    }
}

impl Failures {
    fn add(&mut self, cluster: &Cluster, failed: Result<Answer, ClientError>) {
        let is_sent = !matches!(failed, Err(ClientError::Connect(..)));
        self.is_running |=
            !matches!(&failed, Err(ClientError::Connect(_, why)) if why.kind() != std::io::ErrorKind::TimedOut);
        self.may_be_applied |= failed.as_ref().map_or(is_sent, |answer| !answer.is_not_applied());
        match failed {
            Ok(answer) => drop(self.lines.insert(cluster.at, format!("{}: {}", cluster.node(), answer.complaint()))),
            // What a node has said before tells more than that the time is over.
            Err(error @ ClientError::Timeout(..)) => drop(self.lines.entry(cluster.at).or_insert(error.to_string())),
            Err(error) => drop(self.lines.insert(cluster.at, error.to_string())),
        }
    }

    fn into_error(self, question: &Question) -> AdminError {
        let (code, advice) = match (self.is_running, question.is_write()) {
            (false, _) => (code::UNAVAILABLE, "set --api to the API of a running node"),
            (true, true) if self.may_be_applied => {
                (code::UNKNOWN, "the change may have been made, or may still be made")
            }
            (true, true) => (code::UNAVAILABLE, "nothing was changed; `quorate status` tells more"),
            (true, false) => (code::UNAVAILABLE, "`quorate status` tells more"),
        };
        let parts: Vec<_> = self.lines.into_values().chain([advice.to_owned()]).collect();
        AdminError::new(parts.join("; ")).with_code(code)
    }
}

impl From<&Answer> for AdminError {
    fn from(refusal: &Answer) -> Self {
        let code = match refusal.kind().as_str() {
            "key-not-found" | "lease-not-found" | "member-not-found" => code::NOT_FOUND,
            "precondition-failed" | "locked" => code::CONFLICT,
            "compacted" => code::COMPACTED,
            "" => return Self::new(format!("the answer ({}) is not that of a node; check --api", refusal.status)),
            _ => code::FAILED,
        };
        Self::new(refusal.complaint()).with_code(code)
    }
}
