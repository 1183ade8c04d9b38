//! `quorate member …` and `quorate leader …`: requests of an operator to a running cluster, through any of its nodes.

use std::time::Duration;

use axum::http::Method;
use clap::Subcommand;
use serde::Deserialize;
use serde_json::json;

use super::member_wait;
use crate::cli::common::{self, AdminError, ApiFlag, ClusterClient, CmdResult, Console, OutputFormat, code};
use crate::client::{self, ClientError, Endpoints, RestRequest};
use crate::util::address::Address;
use crate::util::comma_list::{CommaList, items};
use crate::util::percent;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum MemberCmd {
    /// Print every member: its id, name, status, and its addresses for peers and for clients
    #[command(after_help = "Examples:\n  quorate member list\n  quorate member list -o json")]
    List {
        /// How to print the members: for people, as JSON, or only their names
        #[arg(short, long, value_name = "FORMAT", default_value = "text")]
        output: OutputFormat,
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
        peer_addrs: Vec<CommaList<Address>>,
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
pub(crate) enum LeaderCmd {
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
pub(super) struct AdminCall {
    api: Endpoints,
    method: Method,
    target: String,
    body: Option<Vec<u8>>,
    output: AdminOutput,
}

/// What is printed of an answer.
#[derive(Clone, Debug)]
enum AdminOutput {
    Members(OutputFormat),
    /// These words, and then the id in the answer.
    Change(String),
}

/// For how long `member add --wait` repeats a request.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

impl MemberCmd {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        let call = AdminCall::from(self.clone());
        let cluster = ClusterClient::new(&call.api, WAIT_TIMEOUT);
        console.write(call.run().await?)?;
        if let Self::Add { name, learner, wait: true, .. } = self {
            console.write(member_wait::wait(cluster, &name, learner).await?)?;
        }
        Ok(code::OK)
    }
}

/// Asks a node whether it is ready. Returns what to print.
///
/// # Errors
/// The node is not ready, or does not answer.
pub async fn ready(api: &Endpoints) -> Result<String, AdminError> {
    let response =
        client::send(&api.first_reachable().await, &RestRequest::get("/readyz").anonymous(), client::TIMEOUT).await;
    // A health check of Docker may end with 0 or 1 only.
    let response = response.map_err(|error| match AdminError::from_credentials(&error) {
        Some(_) => AdminError::new(error),
        None => AdminError::new(format!("{error}; set --api to the API of the node")),
    })?;
    match response.is_success() {
        true => Ok("ready\n".to_owned()),
        false => Err(AdminError::new(format!("not ready: {}", response.detail()))),
    }
}

impl From<MemberCmd> for AdminCall {
    fn from(task: MemberCmd) -> Self {
        let member = |who: &str| format!("/cluster/nodes/{}", path_segment(who));
        match task {
            MemberCmd::List { output, api } => {
                let shown = AdminOutput::Members(output);
                Self {
                    api: api.into(),
                    method: Method::GET,
                    target: "/cluster/nodes".into(),
                    body: None,
                    output: shown,
                }
            }
            MemberCmd::Add { name, peer_addrs, learner, api, .. } => {
                let peer_addrs: Vec<_> = items(peer_addrs).iter().map(Address::to_string).collect();
                let body = json!({ "name": &name, "peer_addrs": peer_addrs, "learner": learner });
                let body = Some(body.to_string().into_bytes());
                let shown = AdminOutput::Change(format!("added {name}"));
                Self { api: api.into(), method: Method::POST, target: "/cluster/nodes".into(), body, output: shown }
            }
            MemberCmd::Remove { who, force, api } => {
                let target = member(&who) + if force { "?force=true" } else { "" };
                let shown = AdminOutput::Change(format!("removed {who}"));
                Self { api: api.into(), method: Method::DELETE, target, body: None, output: shown }
            }
            MemberCmd::Promote { who, api } => {
                let target = member(&who) + "/promote";
                let shown = AdminOutput::Change(format!("promoted {who}"));
                Self { api: api.into(), method: Method::POST, target, body: None, output: shown }
            }
        }
    }
}

impl From<LeaderCmd> for AdminCall {
    fn from(LeaderCmd::Transfer { to, api }: LeaderCmd) -> Self {
        let body = Some(json!({ "to": to }).to_string().into_bytes());
        let shown = AdminOutput::Change("the leader is now".to_owned());
        Self { api: api.into(), method: Method::POST, target: "/cluster/leader".into(), body, output: shown }
    }
}

/// A name as one segment of a path.
pub(super) fn path_segment(who: &str) -> String {
    percent::encode(who.as_bytes()).replace('/', "%2F")
}

impl AdminCall {
    /// Sends the request, and returns what to print.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub(super) async fn run(self) -> Result<String, AdminError> {
        let changes = self.method != Method::GET;
        let api = self.api.first_reachable().await;
        let response =
            client::send_json(&api, self.method, &self.target, self.body).await.map_err(|error| match error {
                ClientError::InvalidRequest(_) => AdminError::new(error),
                ClientError::Disconnected(..) | ClientError::Timeout(..) if changes => {
                    AdminError::new(format!("{error}; {UNKNOWN_OUTCOME_HINT}"))
                }
                _ => AdminError::from_credentials(&error)
                    .unwrap_or_else(|| AdminError::new(format!("{error}; set --api to the API of a running node"))),
            })?;
        if let Some(denied) = AdminError::from_auth_failure(&response) {
            return Err(denied);
        }
        if !response.is_success() {
            let advice = match response.status {
                _ if response.is_outcome_unknown() => format!("; {UNKNOWN_OUTCOME_HINT}"),
                _ if response.lacks_quorum() => format!("; {NO_QUORUM_HINT}"),
                _ => String::new(),
            };
            return Err(AdminError::new(format!("{} ({}){advice}", response.detail(), response.status)));
        }
        let unexpected = |error: serde_json::Error| {
            AdminError::new(format!("this version of quorate does not understand the answer of {api}: {error}"))
        };
        match self.output {
            AdminOutput::Change(done) => {
                let ChangeResponse { id, name } = serde_json::from_slice(&response.body).map_err(unexpected)?;
                let name = name.map_or_else(String::new, |name| format!(" {name}"));
                Ok(format!("{done}{name} ({id})\n"))
            }
            AdminOutput::Members(OutputFormat::Json) => {
                Ok(format!("{}\n", String::from_utf8_lossy(response.body.trim_ascii())))
            }
            AdminOutput::Members(OutputFormat::Raw) => {
                let NodeRows { nodes, .. } = serde_json::from_slice(&response.body).map_err(unexpected)?;
                Ok(nodes.into_iter().map(|member| member.name + "\n").collect())
            }
            AdminOutput::Members(OutputFormat::Text) => {
                Ok(table(&serde_json::from_slice(&response.body).map_err(unexpected)?))
            }
        }
    }
}

#[derive(Deserialize)]
struct ChangeResponse {
    id: String,
    /// The name of the new leader.
    name: Option<String>,
}

#[derive(Deserialize)]
struct NodeRows {
    nodes: Vec<NodeRow>,
    #[serde(default)]
    missing: Vec<MissingNode>,
}

#[derive(Deserialize)]
struct MissingNode {
    name: String,
    why: String,
}

#[derive(Deserialize)]
struct NodeRow {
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

impl NodeRow {
    /// The problems of this member that an operator has to solve.
    fn warning(&self) -> Option<String> {
        let full = self.disk_full.then(|| "its disk is full: it accepts no writes".to_owned());
        let slow = "it cannot keep up with what is written: its network or its disk is too slow";
        let slow = self.too_slow.then(|| slow.to_owned());
        let differs = self.state_differs.then(|| "its state differs from that of the node that answered".to_owned());
        let parts: Vec<_> = full.into_iter().chain(slow).chain(differs).chain(self.why.clone()).collect();
        (!parts.is_empty()).then(|| format!("{}: {}", self.name, parts.join("; ")))
    }
}

/// Advice for a change without an answer.
const UNKNOWN_OUTCOME_HINT: &str =
    "the change may have been made, or may still be made: check with quorate member list";

/// Advice for what failed as it does without a quorum.
const NO_QUORUM_HINT: &str = "if a majority of the nodes is down, start them again; if their disks are lost permanently, start \
                            one of the nodes that are left with --force-new-cluster";

/// One line for each member, in columns, and then the problems of members.
fn table(nodes: &NodeRows) -> String {
    let row = |member: &NodeRow| {
        let address = |addresses: &[String]| if addresses.is_empty() { "-".to_owned() } else { addresses.join(",") };
        let NodeRow { id, name, status, peer_addrs, api_addrs, .. } = member;
        [id.clone(), name.clone(), status.clone(), address(peer_addrs), address(api_addrs)]
    };
    let rows: Vec<_> = nodes.nodes.iter().map(row).collect();
    let missing = nodes.missing.iter().map(|peer| format!("{} is not a member: {}", peer.name, peer.why));
    let warnings = nodes.nodes.iter().filter_map(NodeRow::warning).chain(missing).map(|warning| warning + "\n");
    std::iter::once(common::table(&["ID", "NAME", "STATUS", "PEERS", "API"], &rows)).chain(warnings).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_encoded_as_one_path_segment() {
        assert_eq!(path_segment("a/b c?"), "a%2Fb%20c%3F");
    }

    #[test]
    fn member_table_aligns_columns_and_lists_warnings() {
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
