//! Finds out which leases have ended.

use std::collections::BTreeMap;

use quorate_store::inside::util::units::lease_text;

use crate::cli::common::{AdminError, ClusterClient, CmdResult};
use crate::client::RestRequest;

/// Bounds the memory if every key has its own lease.
const CACHED_MAX: usize = 100_000;

pub(super) struct LeaseCache {
    cluster: ClusterClient,
    has_ended: BTreeMap<i64, bool>,
}

impl LeaseCache {
    pub(super) fn new(cluster: ClusterClient) -> Self {
        Self { cluster, has_ended: BTreeMap::new() }
    }

    /// False for 0, which stands for no lease. A lease can end after this call, and the write then fails.
    pub(super) async fn has_ended(&mut self, id: i64) -> CmdResult<bool> {
        if id == 0 {
            return Ok(false);
        }
        if let Some(has_ended) = self.has_ended.get(&id) {
            return Ok(*has_ended);
        }
        // Streamed, so that the list of the lease's keys is never read.
        let request = RestRequest::get(format!("/leases/{}", lease_text(id))).streamed();
        let response = self.cluster.send(&request).await?;
        let has_ended = match response.kind().as_str() {
            "lease-not-found" => true,
            // These concern the lease's keys, so it exists.
            "forbidden" | "too-large" => false,
            _ if response.is_success() => false,
            _ => return Err(AdminError::from(&response)),
        };
        if self.has_ended.len() >= CACHED_MAX {
            self.has_ended.clear();
        }
        self.has_ended.insert(id, has_ended);
        Ok(has_ended)
    }

    /// Discards what is cached, after a write has shown that it is out of date.
    pub(super) fn clear(&mut self) {
        self.has_ended.clear();
    }
}
