//! `quorate defrag`: defragments members one at a time, the leader last.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use futures_util::future::join_all;
use quorate_store::inside::responses::{NodeJson, NodesResponse};
use quorate_store::inside::util::units;
use serde_json::{Value, json};

use super::values::gateway_number;
use crate::cli::common::{
    AdminError, ClientArgs, ClusterClient, CmdResult, Console, OutputFormat, ProgressLine, Report, bail, code,
    eprint_line, table,
};
use crate::client::{self, Endpoint, Endpoints, RestRequest};

const NODES: &str = "/cluster/nodes";
/// How long an address has to say which member it is.
const IDENTIFY_TIMEOUT: Duration = Duration::from_secs(5);
/// An address of `--api` must reach the same member this many times: it may be that of a load balancer.
const IDENTIFY_PROBES: usize = 10;
/// A node responds only when it has rewritten its store.
const DEFRAG_TIMEOUT: Duration = Duration::from_secs(3600);

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:
  quorate defrag
  quorate defrag --all
  quorate defrag n2 n3

Exit codes:
  20  there is no such member
  22  a member could not be reached, and was skipped")]
pub(crate) struct Defrag {
    /// Defragment these members: names or ids [default: change nothing]
    #[arg(value_name = "MEMBER")]
    members: Vec<String>,
    /// Defragment all members, one at a time and the leader last
    #[arg(long, alias = "cluster", conflicts_with = "members")]
    all: bool,
    #[command(flatten)]
    args: ClientArgs,
}

/// Finds the address of each member.
struct MemberLocator {
    /// The node that listed the members.
    first: Endpoint,
    /// The addresses of `--api`, by member id. An advertised address may not be reachable from this host.
    given: BTreeMap<String, Endpoint>,
    timeout: Duration,
}

struct StoreSize {
    bytes: u64,
    in_use_bytes: u64,
}

impl Defrag {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult<()> {
        let mut cluster = self.args.cluster();
        let NodesResponse { nodes, .. } = cluster.fetch(&RestRequest::get(NODES)).await?;
        let mut pending = self.select(nodes)?;
        let mut skipped = Vec::new();
        let mut rows = Vec::new();
        let locator = MemberLocator::new(&cluster, self.args.timeout).await;
        let only_shows = !self.all && self.members.is_empty();
        while !pending.is_empty() {
            // The leader may have changed while the previous member was defragmented.
            let leader = if only_shows { None } else { leader(&mut cluster).await? };
            let next = pending.iter().position(|member| Some(&member.id) != leader.as_ref());
            let member = pending.remove(next.unwrap_or(0));
            match locator.connect(&member).await {
                Ok(mut node) if only_shows => rows.push((member.name, store_size(&mut node).await?)),
                Ok(node) => console.write(defragment(&member.name, node).await?.render(self.args.output))?,
                Err(why) => {
                    eprint_line(&format!("quorate: {}: {why}", member.name));
                    skipped.push(member.name);
                }
            }
        }
        if only_shows {
            console.write(render_sizes(&rows, self.args.output))?;
        }
        if !skipped.is_empty() {
            let names = skipped.join(", ");
            bail!(code::UNAVAILABLE, "skipped {names}; start each, or add its address to --api, and try again");
        }
        Ok(())
    }

    /// Sorted by name.
    fn select(&self, mut nodes: Vec<NodeJson>) -> CmdResult<Vec<NodeJson>> {
        let is = |node: &NodeJson, wanted: &String| node.name == *wanted || node.id == *wanted;
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        if nodes.is_empty() {
            bail!(code::UNAVAILABLE, "the node is in no cluster yet; see `quorate status`");
        }
        if let Some(wanted) = self.members.iter().find(|wanted| !nodes.iter().any(|node| is(node, wanted))) {
            let names: Vec<_> = nodes.iter().map(|node| node.name.as_str()).collect();
            bail!(code::NOT_FOUND, "there is no member {wanted:?}; the members are {}", names.join(", "));
        }
        nodes.retain(|node| self.members.is_empty() || self.members.iter().any(|wanted| is(node, wanted)));
        Ok(nodes)
    }
}

impl MemberLocator {
    async fn new(cluster: &ClusterClient, timeout: Duration) -> Self {
        let identified = |node: &Endpoint| {
            let node = node.clone();
            async move {
                let id = member_id(&node).await.ok()?;
                for _ in 1..IDENTIFY_PROBES {
                    member_id(&node).await.ok().filter(|again| *again == id)?;
                }
                Some((id, node))
            }
        };
        let given = join_all(cluster.nodes().iter().map(identified)).await.into_iter().flatten().collect();
        Self { first: cluster.node().clone(), given, timeout }
    }

    /// A client for only this member.
    async fn connect(&self, member: &NodeJson) -> Result<ClusterClient, String> {
        let only = |node: &Endpoint| ClusterClient::new(&Endpoints::only(node), self.timeout);
        if let Some(node) = self.given.get(&member.id) {
            return Ok(only(node));
        }
        let mut why = "it advertises no API address".to_owned();
        for url in member.api_addrs.iter().filter_map(|address| address.parse().ok()) {
            let node = self.first.peer_at(url);
            if node.exposes_secret() {
                why = format!("{node} has no TLS, so it gets the password or the token only if --api names it");
                continue;
            }
            why = match member_id(&node).await {
                Ok(id) if id == member.id => return Ok(only(&node)),
                // Members on several hosts may all advertise the same loopback address.
                Ok(_) => format!("another node responds at {node}"),
                Err(why) => why,
            };
        }
        Err(why)
    }
}

async fn member_id(node: &Endpoint) -> Result<String, String> {
    let response = client::send(node, &RestRequest::get(NODES), IDENTIFY_TIMEOUT).await.map_err(|it| it.to_string())?;
    let nodes = serde_json::from_slice::<NodesResponse>(&response.body);
    nodes.map(|nodes| nodes.node_id).map_err(|_| format!("{node}: {}", AdminError::from(&response)))
}

async fn leader(cluster: &mut ClusterClient) -> CmdResult<Option<String>> {
    Ok(cluster.fetch::<NodesResponse>(&RestRequest::get(NODES)).await?.leader)
}

async fn store_size(node: &mut ClusterClient) -> CmdResult<StoreSize> {
    let status: Value = node.fetch(&RestRequest::gateway("maintenance/status", &json!({})).read_only()).await?;
    Ok(StoreSize { bytes: gateway_number(&status["dbSize"]), in_use_bytes: gateway_number(&status["dbSizeInUse"]) })
}

/// An error ends the command, because the member may still be working.
async fn defragment(name: &str, mut node: ClusterClient) -> CmdResult<Report> {
    let before = store_size(&mut node).await?.bytes;
    let request = RestRequest::gateway("maintenance/defragment", &json!({}));
    let work = node.fetch_once::<Value>(&request, DEFRAG_TIMEOUT);
    let done = ProgressLine::during(work, || format!("defragmenting {name}")).await;
    done.map_err(|error| AdminError::new(format!("{name}: {error}")).with_code(error.exit_code()))?;
    let after = store_size(&mut node).await?.bytes;
    Ok(Report {
        text: format!("defragmented {name}: from {} to {}", units::bytes(before), units::bytes(after)),
        json: json!({ "member": name, "before_bytes": before, "size_bytes": after }),
        raw: format!("{name}\t{before}\t{after}"),
    })
}

fn render_sizes(sizes: &[(String, StoreSize)], format: OutputFormat) -> String {
    if format == OutputFormat::Text {
        let row = |(name, size): &(String, StoreSize)| {
            let unused = size.bytes.saturating_sub(size.in_use_bytes);
            [name.clone(), units::bytes(size.bytes), units::bytes(size.in_use_bytes), units::bytes(unused)]
        };
        let rows = table(&["NAME", "SIZE", "IN USE", "UNUSED"], &Vec::from_iter(sizes.iter().map(row)));
        return rows + "\nNothing was changed. `quorate defrag --all` frees the unused space.\n";
    }
    let line = |(name, StoreSize { bytes, in_use_bytes }): &(String, StoreSize)| {
        let json = json!({ "member": name, "size_bytes": bytes, "in_use_bytes": in_use_bytes });
        Report { text: String::new(), json, raw: format!("{name}\t{bytes}\t{in_use_bytes}") }.render(format)
    };
    sizes.iter().map(line).collect()
}
