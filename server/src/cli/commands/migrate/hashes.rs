//! Compares the members of a running etcd cluster, through the route that etcd's own corruption check uses.
//!
//! The requests go to the peer URLs with this member's peer certificate. So they also show that Quorate accepts the
//! certificates of the other members.

use std::time::Duration;

use futures_util::future::try_join_all;
use quorate_kv::etcd::{EtcdMember, MemberData};
use quorate_store::inside::util::url::Url;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::cli::common::pluralize;
use crate::client::{CertFiles, ClientAuth, ClientCredentials, Endpoint, RestRequest, send};
use crate::config::ServerConfig;

const ROUTE: &str = "/members/hashkv";
/// etcd reads its whole database for a hash.
const HASH_TIMEOUT: Duration = Duration::from_secs(300);
/// A member that has not caught up after this many rounds lags too much, or has diverged.
const ROUNDS_MAX: usize = 6;
const ROUND_INTERVAL: Duration = Duration::from_secs(1);

struct Peer {
    name: String,
    endpoint: Endpoint,
}

struct KvHash {
    /// The member's current revision.
    current: u64,
    /// The hash covers the revisions after `compacted`, up to `revision`.
    compacted: i64,
    revision: u64,
    hash: u64,
}

/// Returns a summary, or why the members cannot be migrated.
pub(super) async fn compare(config: &ServerConfig, data: &MemberData) -> Result<String, String> {
    let voters = data.members().filter(|member| !member.is_learner && !member.name.is_empty());
    let peers = voters.map(|member| Peer::new(config, member)).collect::<Result<Vec<_>, _>>()?;
    if peers.len() == 1 {
        return Ok("there is only one voter".to_owned());
    }
    // The first round is at each member's current revision, which in an idle cluster is the same.
    let mut revision = 0;
    // A member that has skipped the last writes has the same hashes as the others, but never reaches their revision.
    let mut newest = None;
    let mut obstacle = String::new();
    for round in 0..ROUNDS_MAX {
        if round > 1 {
            sleep(ROUND_INTERVAL).await;
        }
        let hashes = try_join_all(peers.iter().map(|peer| peer.hash(revision))).await?;
        let hashes = hashes.into_iter().collect::<Option<Vec<_>>>().unwrap_or_default();
        revision = hashes.iter().map(|hash| hash.current).min().unwrap_or(0);
        let Some(first) = hashes.first().filter(|first| hashes.iter().all(|it| it.compacted == first.compacted)) else {
            obstacle = "the members do not agree on the compacted revision; compact etcd, and check again".to_owned();
            continue;
        };
        let is_comparable = hashes.iter().all(|hash| hash.revision == first.revision);
        if is_comparable && hashes.iter().any(|hash| hash.hash != first.hash) {
            let found = peers.iter().zip(&hashes).map(|(peer, hash)| format!("{} has {}", peer.name, hash.hash));
            return Err(format!(
                "the members have diverged: at revision {}, {}; replace those that differ",
                first.revision,
                found.collect::<Vec<_>>().join(", ")
            ));
        }
        let newest = *newest.get_or_insert_with(|| hashes.iter().map(|hash| hash.current).max().unwrap_or(0));
        if let Some((Peer { name, .. }, _)) = peers.iter().zip(&hashes).find(|(_, hash)| hash.current < newest) {
            obstacle = format!(
                "{name} does not reach revision {newest}: it lags, or the members have diverged. If it does not catch \
                 up, replace the members that differ"
            );
        } else if is_comparable {
            return Ok(format!("{} agree at revision {}", pluralize(peers.len() as u64, "voter"), first.revision));
        }
    }
    Err(obstacle)
}

impl Peer {
    fn new(config: &ServerConfig, member: &EtcdMember) -> Result<Self, String> {
        let name = member.name.clone();
        let url = member.peer_urls.first().and_then(|url| url.parse::<Url>().ok());
        let url = url.ok_or_else(|| format!("{name} has no valid peer URL; update it in etcd"))?;
        let files = config.security.peer_tls.as_ref();
        let own = files.map(|files| files.peer_client.clone().unwrap_or((files.cert.clone(), files.key.clone())));
        let auth = ClientAuth::new(ClientCredentials {
            cacert: files.and_then(|files| files.trusted_ca.clone()),
            certificate: own.map(|(cert, key)| CertFiles { cert, key }),
            auth: None,
            is_for_etcd: true,
        });
        Ok(Self { name, endpoint: Endpoint::new(url, auth) })
    }

    /// The hash up to a revision that the member has; 0 is its current one. `None` if that revision is compacted.
    async fn hash(&self, revision: u64) -> Result<Option<KvHash>, String> {
        let name = &self.name;
        let request = RestRequest::get(ROUTE).json(json!({ "revision": revision }).to_string());
        let response = send(&self.endpoint, &request, HASH_TIMEOUT).await.map_err(|error| {
            format!("{name} does not respond at its peer URL: {error}. Every voter must run, or be removed")
        })?;
        if response.is_success() {
            let hash = KvHash::parse(&response.body, revision);
            return hash.map(Some).ok_or_else(|| format!("{name} does not respond as etcd does"));
        }
        match response.detail() {
            error if error.contains("has been compacted") => Ok(None),
            error => Err(format!("{name} returns no hash: {error}")),
        }
    }
}

impl KvHash {
    /// etcd omits a field whose value is 0.
    fn parse(body: &[u8], requested: u64) -> Option<Self> {
        let response: Value = serde_json::from_slice(body).ok()?;
        let current = response["header"]["revision"].as_u64()?;
        Some(Self {
            current,
            revision: if requested == 0 { current } else { requested },
            compacted: response["compact_revision"].as_i64().unwrap_or(0),
            hash: response["hash"].as_u64().unwrap_or(0),
        })
    }
}
