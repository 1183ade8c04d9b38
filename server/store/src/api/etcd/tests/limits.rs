//! The limits of requests and responses, just below and just above.

use futures_util::StreamExt;
use quorate::Work;

use super::*;
use crate::service::Budgets;

/// A unit of the pool has 320 KiB. The largest reservation has 1,920 KiB, so a response may have 768 KiB. A watch reads
/// 32 rows at once.
pub(super) async fn start_small() -> Router {
    let budgets = Budgets { memory_bytes: 8 << 20, step: Work { rows: 4, bytes: 1 << 10 } };
    start_with(StoreOptions { budgets, ..StoreOptions::default() }).await
}

pub(super) fn key(number: usize) -> Bytes {
    format!("k{number:03}").into()
}

fn txn(success: impl IntoIterator<Item = Op>) -> TxnRequest {
    TxnRequest { success: success.into_iter().map(Into::into).collect(), ..TxnRequest::default() }
}

/// Puts keys in one revision.
pub(super) async fn put_all(app: &Router, numbers: impl IntoIterator<Item = usize>, len: usize) {
    let put = |number| Op::Put(PutRequest { key: key(number), value: vec![0; len].into(), ..PutRequest::default() });
    let _: TxnResponse = call(app, "KV/Txn", txn(numbers.into_iter().map(put))).await.expect("they are written");
}

fn first(keys: usize) -> RangeRequest {
    RangeRequest { range_end: key(keys), ..get("k") }
}

/// A range whose whole response is held in memory.
fn sorted(keys: usize) -> RangeRequest {
    RangeRequest { sort_order: 2, ..first(keys) }
}

#[track_caller]
fn assert_fails<A>(result: Result<A, (String, String)>, code: &str, words: &str) {
    let (got, why) = result.map(drop).expect_err(words);
    assert!(got == code && why.contains(words), "{got} {why}");
}

#[tokio::test]
async fn a_range_of_any_size_is_streamed_at_one_revision() {
    use super::super::messages::RangeStreamResponse;

    let app = start().await;
    let write = async |key: u8| {
        let request = PutRequest { key: vec![b'k', key].into(), value: vec![key; 600 << 10].into(), ..put("", "") };
        call::<PutResponse>(&app, "KV/Put", request).await.expect("it is written");
    };
    for key in 0..12 {
        write(key).await;
    }
    let all = RangeRequest { range_end: "l".into(), ..get("k") };
    let whole: RangeResponse = call(&app, "KV/Range", all.clone()).await.expect("it fits");
    let mut body =
        app.clone().oneshot(request("KV/RangeStream", frame(&all).into())).await.expect("a response").into_body();
    let mut merged = RangeStreamResponse::default();
    let mut chunks = 0;
    while let Some(Ok(data)) = body.frame().await.map(|frame| frame.expect("it is whole").into_data()) {
        assert_eq!(merged.range_response.as_ref().and_then(|so_far| so_far.header), None);
        merged.merge(&data[5..]).expect("one message");
        chunks += 1;
        write(12 - chunks).await;
    }
    assert!(chunks == 6 && merged.range_response == Some(whole), "{chunks}");
    // The keys were overwritten from the last to the first.
    let by_revision = RangeRequest { sort_target: 3, keys_only: true, limit: 8, ..all.clone() };
    let whole: RangeResponse = call(&app, "KV/Range", by_revision.clone()).await.expect("it fits");
    assert!(whole.more && !whole.kvs.is_sorted_by_key(|kv| &kv.key));
    let streamed: RangeStreamResponse = call(&app, "KV/RangeStream", by_revision.clone()).await.expect("a stream");
    assert_eq!(streamed.range_response, Some(whole));
    let filtered = RangeRequest { min_mod_revision: 2, ..by_revision.clone() };
    let ascending = RangeRequest { sort_order: 1, ..by_revision };
    for unsupported in [filtered, ascending] {
        assert_fails(call::<RangeResponse>(&app, "KV/RangeStream", unsupported).await, "12", "use Range");
    }
    let sorted = RangeRequest { sort_order: 2, ..all };
    assert_fails(call::<RangeResponse>(&app, "KV/RangeStream", sorted).await, "12", "use Range");
}

/// The bytes and the status. Each part is dropped as a connection would, since it holds reserved memory.
async fn read_to_end(mut body: Body) -> (Vec<u8>, String) {
    let mut bytes = Vec::new();
    loop {
        match body.frame().await.expect("a status").expect("a frame").into_data() {
            Ok(data) => bytes.extend_from_slice(&data),
            Err(end) => return (bytes, read(end.trailers_ref().expect("trailers"), "grpc-status")),
        }
    }
}

#[tokio::test]
async fn a_large_range_is_one_message_that_is_read_as_it_is_sent() {
    let app = start_small().await;
    for batch in 0..3 {
        put_all(&app, 10 * batch..10 * batch + 10, 100_000).await;
    }
    let open = async |range: &RangeRequest| {
        let response = app.clone().oneshot(request("KV/Range", frame(range).into())).await.expect("a response");
        let is_reserved = response.extensions().get::<crate::service::ReservedBody>().is_some();
        assert!(is_reserved, "a connection would count its chunks again");
        let mut body = response.into_body();
        (body.frame().await.expect("a frame").expect("it is whole").into_data().expect("data"), body)
    };
    for (limit, keys, len) in [(0, 30, 100_000), (25, 25, 99_999)] {
        let (start, rest) = open(&RangeRequest { limit, ..first(40) }).await;
        for batch in 0..3 {
            put_all(&app, 10 * batch..10 * batch + 10, len - 1).await;
        }
        let bytes = [start.to_vec(), read_to_end(rest).await.0].concat();
        assert_eq!(bytes[..5], [&[0][..], &(bytes.len() as u32 - 5).to_be_bytes()].concat());
        let found = RangeResponse::decode(&bytes[5..]).expect("one message");
        assert_eq!((found.count, found.more), (30, limit > 0));
        assert!(found.kvs.iter().map(|kv| (kv.key.clone(), kv.value.len())).eq((0..keys).map(|n| (key(n), len))));
    }
    // Only two responses keep their view.
    let overtaken = [open(&first(40)).await, open(&first(40)).await, open(&first(40)).await];
    let now: PutResponse = call(&app, "KV/Put", put("a", "1")).await.expect("it is written");
    let compaction = CompactionRequest { revision: revision(now.header), physical: false };
    let _: HeaderOnly = call(&app, "KV/Compact", compaction).await.expect("it is compacted");
    for ((_, rest), status) in overtaken.into_iter().zip(["0", "0", "11"]) {
        assert_eq!(read_to_end(rest).await.1, status);
    }
}

#[tokio::test]
async fn response_over_the_read_budget_is_rejected_but_can_be_paged() {
    let app = start_small().await;
    put_all(&app, 0..8, 100_000).await;
    let gets = |keys| txn((0..keys).map(|number| Op::Range(RangeRequest { key: key(number), ..get("") })));
    assert_fails(call::<RangeResponse>(&app, "KV/Range", sorted(8)).await, "8", "the response exceeds");
    assert_fails(call::<TxnResponse>(&app, "KV/Txn", gets(8)).await, "8", "the response exceeds");
    assert_eq!(call::<TxnResponse>(&app, "KV/Txn", gets(7)).await.expect("it fits").responses.len(), 7);
    for (request, keys) in [
        (sorted(7), 7),
        (RangeRequest { limit: 3, ..sorted(8) }, 3),
        (RangeRequest { keys_only: true, ..sorted(8) }, 8),
        (RangeRequest { count_only: true, ..sorted(8) }, 0),
    ] {
        assert_eq!(call::<RangeResponse>(&app, "KV/Range", request).await.expect("it fits").kvs.len(), keys);
    }
}

#[tokio::test]
async fn only_large_reads_wait_for_the_memory_of_an_unsent_response() {
    let app = start_small().await;
    put_all(&app, 0..7, 100_000).await;
    let unsent = async || app.clone().oneshot(request("KV/Range", frame(&sorted(7)).into())).await.expect("a response");
    let unsent = [unsent().await, unsent().await];
    let mut waiting = std::pin::pin!(call::<RangeResponse>(&app, "KV/Range", sorted(7)));
    assert!(tokio::time::timeout(Duration::from_millis(200), &mut waiting).await.is_err(), "it does not wait");
    let _: PutResponse = call(&app, "KV/Put", put("a", "1")).await.expect("it is written");
    let small = call::<RangeResponse>(&app, "KV/Range", RangeRequest { range_end: "b".into(), ..get("a") }).await;
    assert_eq!(small.expect("it needs no reservation").count, 1);
    drop(unsent);
    assert_eq!(waiting.await.expect("memory is available now").kvs.len(), 7);
}

/// The responses are dropped one by one, as a connection would. Each waiting delete must leave its key in the store.
#[tokio::test]
async fn a_write_waits_for_the_memory_of_its_response_before_it_is_applied() {
    let app = start_small().await;
    for number in 0..20 {
        put_all(&app, [number], 300_000).await;
    }
    let take = |number| {
        let delete = quorate_kv::api::DeleteRangeRequest { key: key(number), prev_kv: true, ..Default::default() };
        app.clone().oneshot(request("KV/DeleteRange", frame(&delete).into()))
    };
    let mut deletes = futures_util::stream::FuturesUnordered::from_iter((0..20).map(take));
    let mut unsent = Vec::new();
    while let Ok(response) = tokio::time::timeout(Duration::from_millis(500), deletes.next()).await {
        unsent.push(response.expect("some wait").expect("a response"));
    }
    let left = call::<RangeResponse>(&app, "KV/Range", RangeRequest { count_only: true, ..first(20) }).await;
    assert!(left.expect("it needs no memory").count >= 10 && unsent.len() <= 10);
    for _ in 0..20 {
        let response = match unsent.pop() {
            Some(response) => response,
            None => deletes.next().await.expect("one is left").expect("a response"),
        };
        let (bytes, status) = read_to_end(response.into_body()).await;
        assert!(bytes.len() > 300_000 && status == "0");
    }
}

#[tokio::test]
async fn a_transaction_that_reads_its_own_put_waits_for_the_memory_of_that_response() {
    let app = start_small().await;
    put_all(&app, 0..7, 100_000).await;
    let unsent = async || app.clone().oneshot(request("KV/Range", frame(&sorted(7)).into())).await.expect("a response");
    let unsent = [unsent().await, unsent().await];
    let write = Op::Put(PutRequest { value: vec![0; 100_000].into(), ..put("new", "") });
    let reads = std::iter::repeat_n(Op::Range(get("new")), 7);
    let mut waiting = std::pin::pin!(call::<TxnResponse>(&app, "KV/Txn", txn([write].into_iter().chain(reads))));
    assert!(tokio::time::timeout(Duration::from_millis(200), &mut waiting).await.is_err(), "it does not wait");
    drop(unsent);
    assert_eq!(waiting.await.expect("memory is available now").responses.len(), 8);
}

#[tokio::test]
async fn a_read_that_waits_for_memory_continues_in_a_later_state() {
    let app = start_small().await;
    put_all(&app, 0..7, 100_000).await;
    let unsent = async || app.clone().oneshot(request("KV/Range", frame(&sorted(7)).into())).await.expect("a response");
    let unsent = [unsent().await, unsent().await];
    let mut waiting = std::pin::pin!(call::<RangeResponse>(&app, "KV/Range", sorted(7)));
    assert!(tokio::time::timeout(Duration::from_millis(200), &mut waiting).await.is_err(), "it does not wait");
    put_all(&app, [6], 1).await;
    drop(unsent);
    let found = waiting.await.expect("memory is available now");
    assert_eq!((revision(found.header), found.kvs[0].value.len()), (3, 1), "it has kept its view");
}

#[tokio::test]
async fn a_transaction_beyond_the_memory_for_decoding_is_not_applied() {
    let app = start_small().await;
    // 2,560 parts of 768 bytes fit.
    let compares = |count| TxnRequest {
        compare: vec![Compare { key: "none".into(), ..Compare::default() }; count],
        ..TxnRequest::default()
    };
    let parts = |parts: usize| {
        let nested = std::iter::repeat_n(99, 25).chain([parts - 2_502]).map(|count| Op::Txn(compares(count)));
        txn(nested.chain([Op::Put(put("a", "1"))]))
    };
    assert_fails(call::<TxnResponse>(&app, "KV/Txn", parts(2_561)).await, "8", "request not applied");
    let done: TxnResponse = call(&app, "KV/Txn", parts(2_560)).await.expect("it fits");
    assert_eq!(revision(done.header), 2);
}

#[tokio::test]
async fn write_limit_is_1536_kib_and_message_limit_is_2_mib() {
    let app = start().await;
    let long = |len| PutRequest { value: vec![0; len].into(), ..put("a", "") };
    let overhead = quorate_kv::KvCommand::Txn(txn([Op::Put(long(1 << 20))])).encode().len() - (1 << 20);
    let _: PutResponse = call(&app, "KV/Put", long((1536 << 10) - overhead)).await.expect("the longest write");
    assert_fails(call::<Empty>(&app, "KV/Put", long((1536 << 10) - overhead + 1)).await, "3", "request is too large");
    let longest = (2 << 20) - 7;
    assert_eq!(long(longest).encoded_len(), 2 << 20);
    assert_fails(call::<Empty>(&app, "KV/Put", long(longest)).await, "3", "request is too large");
    assert_fails(call::<Empty>(&app, "KV/Put", long(longest + 1)).await, "8", "larger than max");
}

#[tokio::test]
async fn a_request_of_the_gateway_may_be_a_third_longer_than_a_message() {
    let app = start().await;
    let longest = (2 << 20) * 4 / 3;
    for (len, status) in [(longest, 200), (longest + 1, 429)] {
        let mut body = br#"{"key": "YQ=="}"#.to_vec();
        body.resize(len, b' ');
        let request = Request::post("/v3/kv/range").body(Body::from(body)).expect("a request");
        assert_eq!(app.clone().oneshot(request).await.expect("a response").status(), status);
    }
}

#[tokio::test]
async fn transactions_may_be_nested_48_levels_deep() {
    let app = start().await;
    let nested = |levels| (0..levels).fold(txn([Op::Put(put("a", "1"))]), |inner, _| txn([Op::Txn(inner)]));
    assert_eq!(nested(49).check(), Err(quorate_kv::KvError::TooManyOps));
    call::<Empty>(&app, "KV/Txn", nested(49)).await.expect_err("too deep");
    let done: TxnResponse = call(&app, "KV/Txn", nested(48)).await.expect("as deep as may be");
    assert_eq!(revision(done.header), 2);
}
