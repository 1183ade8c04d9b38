//! Reads the keys with a prefix in key order, and holds one page at a time.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_kv::api::KeyValue;
use quorate_store::inside::responses::lease_id;
use quorate_store::inside::util::percent;
use serde::Deserialize;

use super::archived::ArchivedState;
use crate::cli::commands::kv::item::{KvItem, key_bytes};
use crate::cli::common::{AdminError, ClusterClient, CmdResult, code};
use crate::client::RestRequest;

const PAGE_ITEMS: usize = 1000;

/// One side of the difference.
pub(super) enum KeySource {
    /// The cluster's current keys, at the revision of the first page.
    Current(ClusterClient),
    /// The cluster's MVCC history at a revision.
    History(ClusterClient, u64),
    Archive(Box<ArchivedState>),
}

pub(super) struct KeyCursor {
    source: KeySource,
    prefix: Bytes,
    page: KeyPage,
}

struct KeyPage {
    revision: u64,
    kvs: VecDeque<KeyValue>,
    /// The key after which the next page begins; `None` on the last page.
    next: Option<Bytes>,
}

/// The response of `GET /kv`.
#[derive(Deserialize)]
struct ListingJson {
    revision: u64,
    items: Vec<KvItem>,
    next: Option<String>,
}

impl KeyCursor {
    /// Reads the first page.
    pub(super) async fn open(mut source: KeySource, prefix: &Bytes) -> CmdResult<Self> {
        let page = source.page(prefix, None).await?;
        Ok(Self { source, prefix: prefix.clone(), page })
    }

    /// The next key, or `None` at the end.
    pub(super) async fn peek(&mut self) -> CmdResult<Option<&Bytes>> {
        while self.page.kvs.is_empty() && self.page.next.is_some() {
            self.page = self.source.page(&self.prefix, Some(&self.page)).await?;
        }
        Ok(self.page.kvs.front().map(|kv| &kv.key))
    }

    /// Takes the key that [`Self::peek`] has returned.
    pub(super) fn take(&mut self) -> Option<KeyValue> {
        self.page.kvs.pop_front()
    }

    pub(super) fn revision(&self) -> u64 {
        self.page.revision
    }
}

impl KeySource {
    async fn page(&mut self, prefix: &Bytes, previous: Option<&KeyPage>) -> CmdResult<KeyPage> {
        let after = previous.and_then(|page| page.next.as_ref());
        match self {
            Self::History(cluster, revision) => list(cluster, prefix, after, Some(*revision)).await,
            Self::Archive(state) => {
                // The read blocks, and a signal can end the command only while it yields.
                tokio::task::yield_now().await;
                let page = state.page(prefix, after)?;
                Ok(KeyPage { revision: state.revision(), kvs: page.kvs.into(), next: page.next })
            }
            Self::Current(cluster) => match list(cluster, prefix, after, previous.map(|page| page.revision)).await {
                // Each write has its own guard, so the remaining keys may come from a later revision.
                Err(error) if error.exit_code() == code::COMPACTED => list(cluster, prefix, after, None).await,
                page => page,
            },
        }
    }
}

/// A page of the cluster's keys at a revision, by default the current one.
async fn list(
    cluster: &mut ClusterClient,
    prefix: &[u8],
    after: Option<&Bytes>,
    revision: Option<u64>,
) -> CmdResult<KeyPage> {
    let revision = revision.map_or_else(|| "now".to_owned(), |revision| revision.to_string());
    let mut target = format!("/kv?prefix={}&limit={PAGE_ITEMS}&revision={revision}", percent::encode(prefix));
    if let Some(after) = after {
        target += &format!("&after={}", percent::cursor(after, None));
    }
    let listing: ListingJson = cluster.fetch(&RestRequest::get(target)).await?;
    let kvs = listing.items.iter().map(|item| key_value(cluster, item)).collect::<CmdResult<VecDeque<_>>>()?;
    let next = match (listing.next, kvs.back()) {
        (None, _) => None,
        (Some(_), Some(last)) => Some(last.key.clone()),
        // Ending here would make all later keys look deleted.
        (Some(_), None) => return Err(AdminError::bad_response(cluster.node(), "a page before the last is empty")),
    };
    Ok(KeyPage { revision: listing.revision, kvs, next })
}

/// The fields of an item that a revert compares.
pub(super) fn key_value(cluster: &ClusterClient, item: &KvItem) -> CmdResult<KeyValue> {
    let invalid = |_| AdminError::bad_response(cluster.node(), "a lease id is invalid");
    Ok(KeyValue {
        key: key_bytes(&item.key).into(),
        value: item.value().into(),
        mod_revision: item.mod_revision.cast_signed(),
        lease: item.lease.as_deref().map_or(Ok(0), lease_id).map_err(invalid)?,
        ..KeyValue::default()
    })
}
