//! Requests that depend on the responses to earlier ones.

use model::api::kv::{
    Compare, CompareResult, Condition, Get, History, KvRequest, KvResponse, List, Operand, Put, Range, Tag, Txn, TxnOp,
};
use model::api::{ByteString, KeyRange, Response};
use model::call::Outcome;

use crate::workload::client::Session;

/// The key through which Kubernetes' API servers elect the one that compacts.
pub(super) const COMPACTION_KEY: &str = "compact_rev_key";
const PAGES_MAX: usize = 20;

#[derive(Clone, Debug)]
pub(crate) enum Flow {
    /// Reads a range, a listing or a history, and its further pages.
    Pages(KvRequest),
    /// As a cache does: takes a stale copy of a key, then asks whether it is current.
    Revalidate(ByteString),
    /// As in `k8s.io/apiserver/pkg/storage/etcd3/compact.go`: the client that is the first to write the key compacts to
    /// the revision of its previous attempt.
    Compaction(CompactionClaim),
}

/// The version of [`COMPACTION_KEY`] and the store's revision at a client's last attempt.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CompactionClaim {
    pub(super) version: i64,
    pub(super) revision: i64,
}

impl Flow {
    pub(crate) async fn run(&self, session: &Session) {
        let send = async |request: KvRequest| match session.send(request.into()).await {
            Outcome::Ok(Response::Kv(response)) => Some(response),
            _ => None,
        };
        match self {
            Self::Pages(first) => {
                let mut next = Some(first.clone());
                for _ in 0..PAGES_MAX {
                    let Some(request) = next else { break };
                    next = send(request.clone()).await.and_then(|response| next_page(request, response));
                }
            }
            Self::Revalidate(key) => {
                let mut get = Get { key: key.clone(), ..Get::default() };
                let copy = send(KvRequest::Get(Get { stale: true, ..get.clone() })).await;
                if let Some(KvResponse::Get { kv: Some(kv), .. }) = copy {
                    get.conditions.push(Condition::IfNoneMatch(vec![Tag::Strong(kv.mod_revision)]));
                }
                send(KvRequest::Get(get)).await;
            }
            Self::Compaction(CompactionClaim { version, revision }) => {
                let put = Put { key: COMPACTION_KEY.into(), value: revision.to_string().into(), ..Put::default() };
                let claim = compare_or_get(COMPACTION_KEY.into(), Operand::Version(*version), TxnOp::Put(put));
                if matches!(send(KvRequest::Txn(claim)).await, Some(KvResponse::Txn { succeeded: true, .. }))
                    && *revision > 0
                {
                    send(KvRequest::Compact { revision: *revision, physical: false }).await;
                }
            }
        }
    }

    pub(crate) fn may_write(&self) -> bool {
        matches!(self, Self::Compaction(_))
    }
}

/// Runs `op` if the key has this property, and otherwise reads the key.
pub(super) fn compare_or_get(key: ByteString, operand: Operand, op: TxnOp) -> Txn {
    let range = KeyRange::key(key);
    let failure = vec![TxnOp::Range(Range::of(range.clone()))];
    Txn { compare: vec![Compare { range, result: CompareResult::Equal, operand }], success: vec![op], failure }
}

fn next_page(request: KvRequest, response: KvResponse) -> Option<KvRequest> {
    Some(match (request, response) {
        (KvRequest::Range(range), KvResponse::Range(found)) if found.more && range.is_in_key_order() => {
            let key = [&found.kvs.last()?.key[..], &[0]].concat().into();
            let revision = if range.revision > 0 { range.revision } else { found.revision };
            KvRequest::Range(Range { range: KeyRange { key, ..range.range }, revision, ..range })
        }
        (KvRequest::List(list), KvResponse::Page(page)) => {
            let after = page.last().cloned();
            let revision = list.revision.map(|_| page.revision);
            KvRequest::List(List { after, revision, cursor: Some(page.next?), ..list })
        }
        (KvRequest::History(history), KvResponse::History { next, .. }) => {
            KvRequest::History(History { before: Some(next?), ..history })
        }
        _ => return None,
    })
}
