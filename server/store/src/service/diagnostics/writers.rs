//! Finds the client that wrote a revision, or explains why it is unknown.

use quorate::{Consistency, StateRef, View};
use quorate_kv::LastChange;
use serde::{Deserialize, Serialize};

use super::observer::{RevisionWriter, WRITERS_MAX};
use crate::service::cluster::{FanoutResult, FanoutTopic};
use crate::service::{Result, Service};
use crate::util::units::lease_text;

const WRITERS_TOPIC: FanoutTopic = FanoutTopic { name: "writers", needs_root: true };

/// The writers of some revisions. Each revision is in `writers` or in `unknown`.
#[derive(Default, Serialize)]
pub(crate) struct WritersResponse {
    writers: Vec<RevisionWriter>,
    unknown: Vec<UnknownWriter>,
    missing: Vec<String>,
}

/// A revision whose writer is unknown.
#[derive(Deserialize, Serialize)]
pub struct UnknownWriter {
    pub revision: u64,
    pub why: String,
}

#[derive(Deserialize, Serialize)]
struct MemberWriters {
    /// The member's process may have missed the revisions up to this one. `None` if it records no writers.
    begins_after: Option<u64>,
    writers: Vec<RevisionWriter>,
}

/// The responses of all members, with their names.
type ClusterWriters = FanoutResult<(String, MemberWriters)>;

impl Service {
    pub(super) fn register_writers(&self) {
        self.register_query(WRITERS_TOPIC, |store: Self, revisions: Vec<u64>| async move {
            let begins_after = store.observer().map(|_| store.revision_samples.first().unwrap_or(u64::MAX));
            let writers = store.observer().map(|observer| observer.writers(&revisions)).unwrap_or_default();
            MemberWriters { begins_after, writers }
        });
    }

    /// `None` if the key does not exist, and its deletion is not in the history.
    pub(crate) async fn last_change(&self, key: &[u8], read: Consistency) -> Result<Option<LastChange>> {
        Ok(self.read_as_root(read).await?.query(|state| quorate_kv::last_change(state, key))?)
    }

    pub(crate) async fn writers(&self, revisions: &[u64], read: Consistency) -> Result<WritersResponse> {
        let requested = revisions.to_vec();
        let view = self.read_as_root(read).await?;
        let store = self.clone();
        let find = move |view: &View, state: &dyn StateRef| {
            store.permissions(view)?.root()?;
            Ok(leases_deleted(state, &requested))
        };
        let (current, leases) = self.query(view, find).await?;
        let cluster = ClusterWriters::of(self.fan_out(WRITERS_TOPIC, revisions).await);
        let mut found = WritersResponse::default();
        for (&revision, lease) in revisions.iter().zip(leases.iter().map(Option::as_deref)) {
            let why = || cluster.why_unknown(revision, current, lease);
            match cluster.writer(revision, lease) {
                Some(writer) => found.writers.push(writer.clone()),
                None => found.unknown.push(UnknownWriter { revision, why: why() }),
            }
        }
        Ok(WritersResponse { missing: cluster.missing, ..found })
    }
}

/// The current revision, and for each of `revisions` the lease whose end may have created it.
fn leases_deleted(state: &dyn StateRef, revisions: &[u64]) -> (u64, Vec<Option<String>>) {
    let lease = |revision: &u64| quorate_kv::lease_deleted_at(state, *revision).map(lease_text);
    (quorate_kv::revision(state), revisions.iter().map(lease).collect())
}

impl ClusterWriters {
    /// A revocation counts only if the revision deleted a key of that lease. A retry gets the revision of the first
    /// attempt, so the earliest record wins.
    fn writer(&self, revision: u64, lease: Option<&str>) -> Option<&RevisionWriter> {
        let all = self.items.iter().flat_map(|(_, known)| &known.writers).filter(|writer| writer.revision == revision);
        let candidates = all.filter(|writer| writer.revoked.is_none() || writer.revoked.as_deref() == lease);
        candidates.min_by_key(|writer| (writer.revoked.is_some(), &writer.time))
    }

    fn why_unknown(&self, revision: u64, current: u64, lease: Option<&str>) -> String {
        if revision > current {
            return format!("the store has no such revision: it is at {current}");
        }
        let names = |is: &dyn Fn(Option<u64>) -> bool| -> Vec<String> {
            self.items.iter().filter(|(_, known)| is(known.begins_after)).map(|(name, _)| name.clone()).collect()
        };
        let gaps = [
            (self.missing.clone(), "does not respond"),
            (names(&|begins| begins.is_some_and(|after| revision <= after)), "has started since"),
            (names(&|begins| begins.is_none()), "does not remember writers"),
        ];
        let gaps = gaps.into_iter().filter(|(names, _)| !names.is_empty());
        let mut reasons: Vec<_> =
            gaps.map(|(names, why)| format!("it came through a node that {why} ({})", names.join(", "))).collect();
        if current - revision >= WRITERS_MAX as u64 {
            reasons.push(format!("it is too old: nodes remember the last {WRITERS_MAX} revisions"));
        }
        if let Some(lease) = lease {
            reasons.insert(0, format!("the lease {lease} has expired"));
        }
        if reasons.is_empty() {
            return "its client got no response, or it came through a node that is no longer a member".to_owned();
        }
        reasons.join(", or ")
    }
}
