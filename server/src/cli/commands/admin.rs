//! `quorate member …` and `quorate leader …`: cluster administration through any node's REST API.

use std::time::Duration;

use axum::http::Method;
use bytes::Bytes;
use clap::Subcommand;
use quorate_store::inside::responses::{ChangedMember, NodeJson, NodesResponse};
use quorate_store::inside::util::address::Address;
use quorate_store::inside::util::comma_list::{CommaList, items};
use quorate_store::inside::util::percent;
use serde_json::{Value, json};

use super::member_wait;
use crate::cli::common::{
    self, AdminError, ApiFlag, ClusterClient, CmdResult, Console, OutputFlag, OutputFormat, Report, bail, code,
};
use crate::client::{self, ClientError, Endpoint, Endpoints};
use crate::escape::json_line;

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum MemberCmd {
    /// List the members: id, name, status, peer addresses and client addresses
    #[command(after_help = "Examples:\n  quorate member list\n  quorate member list -o json")]
    List {
        #[command(flatten)]
        output: OutputFlag,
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
        /// Add the node as a learner, which receives the log but never votes
        #[arg(long)]
        learner: bool,
        /// Wait until the node has caught up, and show its progress
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        output: OutputFlag,
        #[command(flatten)]
        api: ApiFlag,
    },
    /// Remove a member; its process then stops by itself
    #[command(after_help = "Examples:\n  quorate member remove n4")]
    Remove {
        /// Name or id of the member
        member: String,
        /// Remove the member even if the remaining reachable voters are not a quorum
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        output: OutputFlag,
        #[command(flatten)]
        api: ApiFlag,
    },
    /// Promote a learner that has caught up to a voter
    #[command(after_help = "Examples:\n  quorate member promote n4")]
    Promote {
        /// Name or id of the learner
        member: String,
        #[command(flatten)]
        output: OutputFlag,
        #[command(flatten)]
        api: ApiFlag,
    },
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum LeaderCmd {
    /// Transfer the leadership to another voter
    #[command(after_help = "Examples:\n  quorate leader transfer\n  quorate leader transfer n2")]
    Transfer {
        /// Name or id of the new leader [default: the voter with the longest log]
        to: Option<String>,
        #[command(flatten)]
        output: OutputFlag,
        #[command(flatten)]
        api: ApiFlag,
    },
}

/// How long `member add --wait` retries a request.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

impl MemberCmd {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        let path = |member: &str| format!("/cluster/nodes/{}", path_segment(member));
        match self {
            Self::List { output, api } => console.write(list(&api.into(), output.format).await?),
            Self::Add { name, peer_addrs, learner, wait, output, api } => {
                let peer_addrs: Vec<_> = items(peer_addrs).iter().map(Address::to_string).collect();
                let api = api.into();
                let body = json!({ "name": &name, "peer_addrs": peer_addrs, "learner": learner });
                let added = change(&api, Method::POST, "/cluster/nodes", Some(body)).await?;
                console.write(report("added", &name, added).render(output.format))?;
                if wait {
                    let text = member_wait::wait(ClusterClient::new(&api, WAIT_TIMEOUT), &name, learner).await?;
                    console.write(if output.format == OutputFormat::Text { text } else { String::new() })?;
                }
                Ok(())
            }
            Self::Remove { member, force, output, api } => {
                let target = path(&member) + if force { "?force=true" } else { "" };
                let removed = change(&api.into(), Method::DELETE, &target, None).await?;
                console.write(report("removed", &member, removed).render(output.format))
            }
            Self::Promote { member, output, api } => {
                let promoted = change(&api.into(), Method::POST, &(path(&member) + "/promote"), None).await?;
                console.write(report("promoted", &member, promoted).render(output.format))
            }
        }?;
        Ok(code::OK)
    }
}

impl LeaderCmd {
    pub(super) async fn run(self) -> CmdResult<String> {
        let Self::Transfer { to, output, api } = self;
        let leader = change(&api.into(), Method::POST, "/cluster/leader", Some(json!({ "to": to }))).await?;
        Ok(report("the leader is now", &leader.id.clone(), leader).render(output.format))
    }
}

/// `given` is the name or the id on the command line. Only the response about a new leader has a name.
fn report(action: &str, given: &str, ChangedMember { id, name }: ChangedMember) -> Report {
    let name = name.as_deref().unwrap_or(given);
    let json = json!({ "id": id, "name": (name != id).then_some(name) });
    Report { text: format!("{action} {name} ({id})"), json, raw: id }
}

/// Percent-encodes a name as one path segment.
pub(super) fn path_segment(name: &str) -> String {
    percent::encode(name.as_bytes()).replace('/', "%2F")
}

async fn list(api: &Endpoints, output: OutputFormat) -> CmdResult<String> {
    let node = &api.first_ready().await;
    let json = send(node, Method::GET, "/cluster/nodes", None).await?;
    let members: NodesResponse = serde_json::from_slice(&json).map_err(|why| AdminError::bad_response(node, why))?;
    if members.nodes.is_empty() {
        let missing = members.missing.iter().map(|peer| format!("; {} is missing: {}", peer.name, peer.why));
        bail!("{node} is in no cluster yet, or has not received its members{}", missing.collect::<String>());
    }
    Ok(match output {
        OutputFormat::Json => json_line(&json),
        OutputFormat::Raw => members.nodes.into_iter().map(|member| member.name + "\n").collect(),
        OutputFormat::Text => table(&members),
    })
}

/// Sends a membership or leadership change.
async fn change(api: &Endpoints, method: Method, target: &str, body: Option<Value>) -> CmdResult<ChangedMember> {
    let node = api.first_ready().await;
    let json = send(&node, method, target, body).await?;
    serde_json::from_slice(&json).map_err(|why| AdminError::bad_response(&node, why))
}

/// Sends a request once, without retries, and returns the body of a successful response.
async fn send(node: &Endpoint, method: Method, target: &str, body: Option<Value>) -> CmdResult<Bytes> {
    let is_write = method != Method::GET;
    let response = match client::send_json(node, method, target, body.map(|body| body.to_string().into())).await {
        Ok(response) if response.is_success() => return Ok(response.body),
        Ok(response) => response,
        Err(error @ (ClientError::Disconnected(..) | ClientError::Timeout(..))) if is_write => {
            bail!("{error}; {UNKNOWN_OUTCOME_HINT}")
        }
        Err(error @ (ClientError::Connect(..) | ClientError::Disconnected(..) | ClientError::Timeout(..))) => {
            bail!("{error}; set --api to the API of a running node")
        }
        Err(error) => return Err(AdminError::from_client(error)),
    };
    let advice = match AdminError::from_auth_failure(&response) {
        Some(denied) => return Err(denied),
        None if response.is_outcome_unknown() => format!("; {UNKNOWN_OUTCOME_HINT}"),
        None if response.lacks_quorum() => format!("; {NO_QUORUM_HINT}"),
        None => String::new(),
    };
    bail!("{} ({}){advice}", response.detail(), response.status)
}

/// The problems of a member that need an operator.
fn warning(member: &NodeJson) -> Option<String> {
    let full = member.disk_full.then_some("its disk is full: it accepts no writes");
    let slow = member.too_slow.then_some("it cannot keep up with the writes: its network or its disk is too slow");
    let differs = member.state_differs.then_some("its state differs from that of the responding node");
    let parts: Vec<_> = [full, slow, differs, member.why.as_deref()].into_iter().flatten().collect();
    (!parts.is_empty()).then(|| format!("{}: {}", member.name, parts.join("; ")))
}

const UNKNOWN_OUTCOME_HINT: &str =
    "the change may have been made, or may still be made: check with quorate member list";

const NO_QUORUM_HINT: &str = "if a majority of the nodes is down, start them again; if their disks are lost \
                              permanently, see \"The majority is lost\" in the manual";

/// One row per member, followed by the warnings.
fn table(nodes: &NodesResponse) -> String {
    let address = |addresses: &[String]| if addresses.is_empty() { "-".to_owned() } else { addresses.join(",") };
    let row = |NodeJson { id, name, status, peer_addrs, api_addrs, .. }: &NodeJson| {
        [id.clone(), name.clone(), status.clone(), address(peer_addrs), address(api_addrs)]
    };
    let rows: Vec<_> = nodes.nodes.iter().map(row).collect();
    let missing = nodes.missing.iter().map(|peer| format!("{} is not a member: {}", peer.name, peer.why));
    let warnings = nodes.nodes.iter().filter_map(warning).chain(missing).map(|warning| warning + "\n");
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
            "longer: its disk is full: it accepts no writes; it cannot keep up with the writes: its network or its \
             disk is too slow; refused",
            "n3 is not a member: timeout",
        ];
        assert_eq!(table, lines.map(|line| format!("{line}\n")).concat());
    }
}
