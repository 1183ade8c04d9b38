//! Reads the keys with a prefix in pages.

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use prost::Message;
use quorate_core::wire::Reason;
use quorate_kv::api::{KeyValue, RangeRequest, RangeResponse};

use crate::handle::Error;
use crate::handle::backend::{Backend, Items};
use crate::tuning::HANDLE;
use crate::util::prefix::prefix_bounds;

/// etcd's API limits only the number of keys, and nothing is known yet about their size.
const FIRST_PAGE_ITEMS: i64 = 32;

pub(super) async fn scan(
    backend: impl Backend + Clone,
    prefix: Bytes,
    is_stale: bool,
) -> Result<(u64, Items<Vec<KeyValue>>), Error> {
    let (key, range_end) = prefix_bounds(&prefix);
    let request =
        RangeRequest { key, range_end, limit: FIRST_PAGE_ITEMS, serializable: is_stale, ..Default::default() };
    let first = backend.range(request.clone()).await?;
    let revision = first.header.unwrap_or_default().revision;
    // The member has the revision, so it need not ask the leader.
    let next = next_request(RangeRequest { revision, serializable: true, ..request }, &first);
    let rest = stream::try_unfold(next, move |request| {
        let backend = backend.clone();
        async move {
            let Some(request) = request else { return Ok(None) };
            let page = read_page(|request| backend.range(request), &request).await?;
            let next = next_request(request, &page);
            Ok(Some((page.kvs, next)))
        }
    });
    Ok((revision.unsigned_abs(), stream::iter([Ok(first.kvs)]).chain(rest).boxed()))
}

async fn read_page<F: Future<Output = Result<RangeResponse, Error>>>(
    range: impl Fn(RangeRequest) -> F,
    request: &RangeRequest,
) -> Result<RangeResponse, Error> {
    match range(request.clone()).await {
        // The values may be far larger than those before them. And after a failover, the member may lag.
        Err(Error::Rejected(_) | Error::Internal(_) | Error::NotApplied(Reason::Timeout)) => {
            let limit = request.limit.min(FIRST_PAGE_ITEMS);
            range(RangeRequest { limit, serializable: false, ..request.clone() }).await
        }
        page => page,
    }
}

/// Assumes that the next keys have the size of these.
fn next_request(request: RangeRequest, page: &RangeResponse) -> Option<RangeRequest> {
    let last = page.kvs.last().filter(|_| page.more)?;
    let item_bytes = page.encoded_len().div_ceil(page.kvs.len());
    let items_max = HANDLE.page_items_max.get().min(16 * page.kvs.len());
    let limit = (HANDLE.page_bytes_max.get() / item_bytes).clamp(1, items_max);
    Some(RangeRequest { key: [&last.key[..], b"\0"].concat().into(), limit: limit as i64, ..request })
}

#[cfg(test)]
#[tokio::test]
async fn page_that_is_too_large_is_read_in_smaller_ones() {
    let range = |request: RangeRequest| async move {
        if request.limit > FIRST_PAGE_ITEMS {
            return Err(Error::Rejected("the response exceeds 64 MiB".to_owned()));
        }
        Ok(RangeResponse { count: request.limit, ..Default::default() })
    };
    let page = read_page(range, &RangeRequest { limit: 4_096, ..Default::default() }).await;
    assert_eq!(page.expect("it is read").count, FIRST_PAGE_ITEMS);
}
