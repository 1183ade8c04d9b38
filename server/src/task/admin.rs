//! `quorate member …` and `quorate leader …`: requests of an operator to a running cluster, through any of its nodes.

use std::time::Duration;

use axum::http::Method;
use clap::Subcommand;
use serde::Deserialize;
use serde_json::json;

use super::frame::{self, AdminError, ApiFlag, Cluster, Console, Ended, Format, code};
use super::joining;
use crate::address::Address;
use crate::client::{self, ClientError, Endpoints, Question};
use crate::list::{List, items};
use crate::percent;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum MemberTask {
    /// Print every member: its id, name, status, and its addresses for peers and for clients
    #[command(after_help = "Examples:\n  quorate member list\n  quorate member list -o json")]
    List {
        /// How to print the members: for people, as JSON, or only their names
        #[arg(short, long, value_name = "FORMAT", default_value = "text")]
        output: Format,
        #[command(flatten)]
        api: ApiFlag,
    },
    /// Add a node that was started with --initial-cluster-state existing, or with --join
    #[command(after_help = "Examples:\n  quorate member add n4 10.0.0.4:2380 --wait")]
    Add {
        /// The name that the node was started with
        name: String,
        /// Address at which peers reach the node
        #[arg(value_name = "PEER_ADDR", required = true)]
        peer_addrs: Vec<List<Address>>,
        /// Add it as a learner: it receives the log and never votes
        #[arg(long)]
        learner: bool,
        /// Wait until it has caught up, and show how far it has got
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        api: ApiFlag,
    },
    /// Remove a member; its process then stops by itself
    #[command(after_help = "Examples:\n  quorate member remove n4")]
    Remove {
        /// Name or id of the member
        #[arg(value_name = "MEMBER")]
        who: String,
        /// Remove it even if the remaining voters that can be reached are no quorum
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        api: ApiFlag,
    },
    /// Make a voter of a learner that has caught up
    #[command(after_help = "Examples:\n  quorate member promote n4")]
    Promote {
        /// Name or id of the learner
        #[arg(value_name = "MEMBER")]
        who: String,
        #[command(flatten)]
        api: ApiFlag,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum LeaderTask {
    /// Transfer the leadership to another voter
    #[command(after_help = "Examples:\n  quorate leader transfer\n  quorate leader transfer n2")]
    Transfer {
        /// Name or id of the new leader [default: the voter that has most of the log]
        to: Option<String>,
        #[command(flatten)]
        api: ApiFlag,
    },
}

/// A call of the REST API of a running cluster.
#[derive(Clone, Debug)]
pub(super) struct Call {
    api: Endpoints,
    method: Method,
    target: String,
    body: Option<Vec<u8>>,
    shown: Shown,
}

/// What is printed of an answer.
#[derive(Clone, Debug)]
enum Shown {
    Members(Format),
    /// These words, and then the id in the answer.
    Change(String),
}

/// For how long `member add --wait` repeats a request.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(30);

impl MemberTask {
    pub(super) async fn run(self, console: &mut Console) -> Ended {
        let call = Call::from(self.clone());
        let cluster = Cluster::new(&call.api, FOLLOW_TIMEOUT);
        console.write(call.run().await?)?;
        if let Self::Add { name, learner, wait: true, .. } = self {
            console.write(joining::wait(cluster, &name, learner).await?)?;
        }
        Ok(code::OK)
    }
}

/// Asks a node whether it is ready. Returns what to print.
///
/// # Errors
/// The node is not ready, or does not answer.
pub async fn ready(api: &Endpoints) -> Result<String, AdminError> {
    let answer = client::ask(&api.reach().await, &Question::get("/readyz").anonymous(), client::TIMEOUT).await;
    // A health check of Docker may end with 0 or 1 only.
    let answer = answer.map_err(|error| match AdminError::of_access(&error) {
        Some(_) => AdminError::new(error),
        None => AdminError::new(format!("{error}; set --api to the API of the node")),
    })?;
    match answer.is_success() {
        true => Ok("ready\n".to_owned()),
        false => Err(AdminError::new(format!("not ready: {}", answer.complaint()))),
    }
}

impl From<MemberTask> for Call {
    fn from(task: MemberTask) -> Self {
        let member = |who: &str| format!("/cluster/nodes/{}", segment(who));
        match task {
            MemberTask::List { output, api } => {
                let shown = Shown::Members(output);
                Self { api: api.into(), method: Method::GET, target: "/cluster/nodes".into(), body: None, shown }
            }
            MemberTask::Add { name, peer_addrs, learner, api, .. } => {
                let peer_addrs: Vec<_> = items(peer_addrs).iter().map(Address::to_string).collect();
                let body = json!({ "name": &name, "peer_addrs": peer_addrs, "learner": learner });
                let body = Some(body.to_string().into_bytes());
                let shown = Shown::Change(format!("added {name}"));
                Self { api: api.into(), method: Method::POST, target: "/cluster/nodes".into(), body, shown }
            }
            MemberTask::Remove { who, force, api } => {
                let target = member(&who) + if force { "?force=true" } else { "" };
                let shown = Shown::Change(format!("removed {who}"));
                Self { api: api.into(), method: Method::DELETE, target, body: None, shown }
            }
            MemberTask::Promote { who, api } => {
                let target = member(&who) + "/promote";
                let shown = Shown::Change(format!("promoted {who}"));
                Self { api: api.into(), method: Method::POST, target, body: None, shown }
            }
        }
    }
}

impl From<LeaderTask> for Call {
    fn from(LeaderTask::Transfer { to, api }: LeaderTask) -> Self {
        let body = Some(json!({ "to": to }).to_string().into_bytes());
        let shown = Shown::Change("the leader is now".to_owned());
        Self { api: api.into(), method: Method::POST, target: "/cluster/leader".into(), body, shown }
    }
}

/// A name as one segment of a path.
pub(super) fn segment(who: &str) -> String {
    percent::encode(who.as_bytes()).replace('/', "%2F")
}

impl Call {
    /// Sends the request, and returns what to print.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub(super) async fn run(self) -> Result<String, AdminError> {
        let changes = self.method != Method::GET;
        let api = self.api.reach().await;
        let answer = client::send(&api, self.method, &self.target, self.body).await.map_err(|error| match error {
            ClientError::Unsendable(_) => AdminError::new(error),
            ClientError::Lost(..) | ClientError::Timeout(..) if changes => {
                AdminError::new(format!("{error}; {PERHAPS_DONE}"))
            }
            _ => AdminError::of_access(&error)
                .unwrap_or_else(|| AdminError::new(format!("{error}; set --api to the API of a running node"))),
        })?;
        if let Some(denial) = AdminError::of_denial(&answer) {
            return Err(denial);
        }
        if !answer.is_success() {
            let advice = match answer.status {
                _ if answer.is_unknown() => format!("; {PERHAPS_DONE}"),
                _ if answer.lacks_quorum() => format!("; {PERHAPS_LOST}"),
                _ => String::new(),
            };
            return Err(AdminError::new(format!("{} ({}){advice}", answer.complaint(), answer.status)));
        }
        let strange = |error: serde_json::Error| {
            AdminError::new(format!("this version of quorate does not understand the answer of {api}: {error}"))
        };
        match self.shown {
            Shown::Change(done) => {
                let ChangedAnswer { id, name } = serde_json::from_slice(&answer.body).map_err(strange)?;
                let name = name.map_or_else(String::new, |name| format!(" {name}"));
                Ok(format!("{done}{name} ({id})\n"))
            }
            Shown::Members(Format::Json) => Ok(format!("{}\n", String::from_utf8_lossy(answer.body.trim_ascii()))),
            Shown::Members(Format::Raw) => {
                let NodesAnswer { nodes, .. } = serde_json::from_slice(&answer.body).map_err(strange)?;
                Ok(nodes.into_iter().map(|member| member.name + "\n").collect())
            }
            Shown::Members(Format::Text) => Ok(table(&serde_json::from_slice(&answer.body).map_err(strange)?)),
        }
    }
}

#[derive(Deserialize)]
struct ChangedAnswer {
    id: String,
    /// The name of the new leader.
    name: Option<String>,
}

#[derive(Deserialize)]
struct NodesAnswer {
    nodes: Vec<Member>,
    #[serde(default)]
    missing: Vec<MissingAnswer>,
}

#[derive(Deserialize)]
struct MissingAnswer {
    name: String,
    why: String,
}

#[derive(Deserialize)]
struct Member {
    id: String,
    name: String,
    status: String,
    peer_addrs: Vec<String>,
    api_addrs: Vec<String>,
    #[serde(default)]
    disk_full: bool,
    #[serde(default)]
    too_slow: bool,
    #[serde(default)]
    state_differs: bool,
    #[serde(default)]
    why: Option<String>,
}

impl Member {
    /// The problems of this member that an operator has to solve.
    fn trouble(&self) -> Option<String> {
        let full = self.disk_full.then(|| "its disk is full: it accepts no writes".to_owned());
        let slow = "it cannot keep up with what is written: its network or its disk is too slow";
        let slow = self.too_slow.then(|| slow.to_owned());
        let differs = self.state_differs.then(|| "its state differs from that of the node that answered".to_owned());
        let parts: Vec<_> = full.into_iter().chain(slow).chain(differs).chain(self.why.clone()).collect();
        (!parts.is_empty()).then(|| format!("{}: {}", self.name, parts.join("; ")))
    }
}

/// Advice for a change without an answer.
const PERHAPS_DONE: &str = "the change may have been made, or may still be made: check with quorate member list";

/// Advice for what failed as it does without a quorum.
const PERHAPS_LOST: &str = "if a majority of the nodes is down, start them again; if their disks are lost permanently, start \
                            one of the nodes that are left with --force-new-cluster";

/// One line for each member, in columns, and then the problems of members.
fn table(nodes: &NodesAnswer) -> String {
    let row = |member: &Member| {
        let address = |addresses: &[String]| if addresses.is_empty() { "-".to_owned() } else { addresses.join(",") };
        let Member { id, name, status, peer_addrs, api_addrs, .. } = member;
        [id.clone(), name.clone(), status.clone(), address(peer_addrs), address(api_addrs)]
    };
    let rows: Vec<_> = nodes.nodes.iter().map(row).collect();
    let missing = nodes.missing.iter().map(|peer| format!("{} is not a member: {}", peer.name, peer.why));
    let troubles = nodes.nodes.iter().filter_map(Member::trouble).chain(missing).map(|trouble| trouble + "\n");
    std::iter::once(frame::table(&["ID", "NAME", "STATUS", "PEERS", "API"], &rows)).chain(troubles).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_one_segment() {
        assert_eq!(segment("a/b c?"), "a%2Fb%20c%3F");
    }

    #[test]
    fn columns_are_as_wide_as_they_must_be() {
        let nodes = r#"{"nodes": [
            {"id": "1", "name": "a", "status": "leader", "peer_addrs": ["h:1", "h:2"], "api_addrs": []},
            {"id": "22", "name": "longer", "status": "follower", "peer_addrs": ["h:3"], "api_addrs": ["h:4"],
             "disk_full": true, "too_slow": true, "why": "refused"}],
            "missing": [{"name": "n3", "peer_addrs": ["h:5"], "why": "timeout"}]}"#;
        let table = table(&serde_json::from_str(nodes).expect("JSON"));
        let lines = [
            "ID  NAME    STATUS    PEERS    API",
            "1   a       leader    h:1,h:2  -",
            "22  longer  follower  h:3      h:4",
            "longer: its disk is full: it accepts no writes; it cannot keep up with what is written: its network or its disk is too slow; \
             refused",
            "n3 is not a member: timeout",
        ];
        assert_eq!(table, lines.map(|line| format!("{line}\n")).concat());
    }
}
