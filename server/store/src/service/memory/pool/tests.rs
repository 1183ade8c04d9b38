use std::pin::Pin;

use futures_util::FutureExt;
use proptest::prelude::*;

use super::MemoryKind::{Connections, Decoding, Requests, Responses, Streams};
use super::*;

const UNIT: usize = 16 << 20;

type Waiting<'a> = Pin<Box<dyn Future<Output = Result<Reservation, MemoryTimeout>> + 'a>>;

fn pool() -> MemoryPool {
    MemoryPool::new(16 * UNIT)
}

/// Reserves `bytes` at a time, with a new connection each, until nothing more fits.
fn fill(pool: &MemoryPool, kind: MemoryKind, bytes: usize) -> Vec<Reservation> {
    std::iter::from_fn(|| pool.account().try_reserve(kind, bytes)).collect()
}

#[track_caller]
fn enqueue(account: &MemoryAccount, kind: MemoryKind, bytes: usize) -> Waiting<'_> {
    let mut waiting: Waiting<'_> = Box::pin(account.reserve(kind, bytes));
    assert!(served(&mut waiting).is_none(), "it does not wait");
    waiting
}

fn reserved_bytes(pool: &MemoryPool) -> usize {
    MemoryKind::ALL.into_iter().map(|kind| pool.stats(kind).used_bytes).sum()
}

fn served(waiting: &mut Waiting<'_>) -> Option<Reservation> {
    waiting.now_or_never().map(|result| result.expect("no timeout"))
}

#[test]
fn each_kind_alone_can_use_all_but_its_headroom_and_the_minimums_of_the_others() {
    let limits = MemoryKind::ALL.map(|kind| pool().stats(kind).limit_bytes / UNIT);
    assert_eq!(limits, [10, 10, 4, 7, 9]);
}

#[test]
fn no_load_takes_the_minimum_of_another_kind() {
    let pool = pool();
    let _clients = fill(&pool, Connections, 1 << 20);
    let account = pool.account();
    let reserve_minimum = |kind| account.try_reserve(kind, pool.size().minimum(kind));
    let minimums = [Streams, Requests, Decoding, Responses].map(reserve_minimum);
    assert!(minimums.iter().all(Option::is_some));
    assert!(reserved_bytes(&pool) <= 16 * UNIT);
}

#[test]
fn saturated_requests_leave_room_for_the_largest_response_and_both_for_new_clients() {
    let pool = pool();
    let _uploads = fill(&pool, Requests, 1 << 20);
    let _largest = pool.account().try_reserve(Responses, pool.size().reservation_max()).expect("it fits");
    let _responses = fill(&pool, Responses, 1 << 20);
    assert!(fill(&pool, Connections, 1 << 20).len() >= 31);
}

#[tokio::test]
async fn small_reservation_overtakes_large_waiters() {
    let pool = pool();
    let _stalled = fill(&pool, Requests, 4 << 20);
    let account = pool.account();
    let _waiting = enqueue(&account, Requests, 4 << 20);
    assert!(account.try_reserve(Requests, 1 << 20).is_some());
}

#[tokio::test]
async fn ordinary_request_overtakes_the_largest_ones_in_a_large_pool() {
    let pool = MemoryPool::for_limit(4 << 30);
    let upload_bytes = with_encoding(1 << 20);
    let _stalled = fill(&pool, Requests, upload_bytes);
    let account = pool.account();
    let _waiting = enqueue(&account, Requests, upload_bytes);
    assert!(pool.account().try_reserve(Requests, with_encoding(100 << 10)).is_some());
}

#[tokio::test]
async fn busy_connection_leaves_a_unit_to_the_others() {
    let pool = pool();
    let busy = pool.account();
    let held = Vec::from_iter(std::iter::from_fn(|| busy.try_reserve(Responses, UNIT / 4)));
    assert_eq!(held.len(), 8 * 4);
    let _waiting = enqueue(&busy, Responses, UNIT / 4);
    assert!(pool.account().try_reserve(Responses, UNIT / 2).is_some());
}

#[tokio::test]
async fn connections_take_turns() {
    let pool = pool();
    let mut held = fill(&pool, Responses, UNIT);
    let [burst, single] = [(); 2].map(|()| pool.account());
    let mut waiting = [&burst, &burst, &burst, &single].map(|account| enqueue(account, Responses, UNIT));
    for next in [0, 3, 1, 2] {
        held.remove(0);
        held.push(served(&mut waiting[next]).expect("it is its turn"));
    }
}

#[tokio::test]
async fn large_waiter_is_not_starved_by_smaller_ones() {
    let pool = pool();
    let mut held = fill(&pool, Responses, UNIT);
    let account = pool.account();
    let mut large = enqueue(&account, Responses, 3 * UNIT);
    held.truncate(6);
    assert!(pool.account().try_reserve(Responses, UNIT).is_none() && !held[0].try_grow(2 * UNIT));
    held.pop();
    assert!(served(&mut large).is_some());
}

#[tokio::test]
async fn waiter_that_needs_the_memory_of_other_kinds_delays_no_other_connection() {
    let pool = pool();
    let idle = fill(&pool, Connections, UNIT);
    let account = pool.account();
    let mut large = enqueue(&account, Responses, 3 * UNIT);
    assert!(pool.account().try_reserve(Responses, UNIT).is_some());
    drop(idle);
    assert!(served(&mut large).is_some());
}

#[tokio::test]
async fn cancelled_waiter_unblocks_the_queue_and_returns_its_memory() {
    let pool = pool();
    let mut held = fill(&pool, Responses, UNIT);
    let [first, second] = [(); 2].map(|()| pool.account());
    let large = enqueue(&first, Responses, 3 * UNIT);
    held.pop();
    let behind = enqueue(&second, Responses, UNIT);
    drop(large);
    assert_eq!(pool.stats(Responses).waiting, 0);
    drop((behind, held));
    assert_eq!(pool.stats(Responses).used_bytes, 0);
}

#[tokio::test(start_paused = true)]
async fn long_wait_is_reported_and_ends_after_a_minute() {
    let pool = pool();
    let _held = fill(&pool, Responses, UNIT);
    let start = tokio::time::Instant::now();
    assert_eq!(pool.account().reserve(Responses, UNIT).await.err(), Some(MemoryTimeout));
    assert_eq!(start.elapsed().as_secs(), 60);
    assert_eq!(pool.stats(Responses).shortages, [1, 1, 0, 0, 0]);
    assert!(pool.recent_shortage().is_some_and(|text| text.ends_with("memory for responses")));
    tokio::time::sleep(Duration::from_secs(61)).await;
    assert_eq!(pool.recent_shortage(), None);
}

#[test]
fn a_burst_of_streams_leaves_room_for_connections() {
    let pool = pool();
    let _streams = fill(&pool, Streams, 1 << 20);
    assert!(fill(&pool, Connections, 1 << 20).len() >= 15);
}

/// Each small reservation that is released is replaced at once.
#[tokio::test]
async fn large_waiter_is_not_starved_by_small_ones() {
    let pool = pool();
    let mut held = std::collections::VecDeque::from(fill(&pool, Requests, 1 << 20));
    let account = pool.account();
    let mut large = enqueue(&account, Requests, UNIT);
    let is_served = (0..held.len()).any(|_| {
        held.pop_front();
        held.extend(pool.account().try_reserve(Requests, 1 << 20));
        served(&mut large).is_some()
    });
    assert!(is_served);
}

#[tokio::test]
async fn estimate_is_cut_to_what_the_other_kinds_leave() {
    let pool = pool();
    let _idle = fill(&pool, Connections, UNIT);
    let reservation = pool.account().reserve_within(Responses, UNIT..=6 * UNIT).await;
    assert_eq!(reservation.map(|it| it.bytes()), Ok(2 * UNIT));
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(88),
        failure_persistence: None,
        ..ProptestConfig::with_cases(64)
    })]

    /// Each request holds its earlier reservations while it waits for the next.
    #[test]
    fn every_request_within_the_minimums_is_served_within_the_limit(
        idle in 0..10 * UNIT,
        requests in prop::collection::vec((0..4_usize, 0..2 * UNIT, 0..UNIT, 0..2 * UNIT, 0..8_usize), 1..60),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
        let pool = pool();
        let _idle = fill(&pool, Connections, UNIT).into_iter().take(idle / UNIT).collect::<Vec<_>>();
        let accounts = [(); 4].map(|()| pool.account());
        let run = async |(account, message, decoded, response, shift): (usize, usize, usize, usize, usize)| {
            let mut held = Vec::new();
            for (kind, bytes) in [(Requests, message), (Decoding, decoded), (Responses, response)] {
                held.push(accounts[account].reserve(kind, bytes >> shift).await?);
                assert!(reserved_bytes(&pool) <= 16 * UNIT);
                tokio::time::sleep(Duration::from_millis(1 + bytes as u64 % 5)).await;
            }
            Ok::<_, MemoryTimeout>(())
        };
        let results = runtime.block_on(futures_util::future::join_all(requests.into_iter().map(run)));
        prop_assert!(results.iter().all(Result::is_ok));
    }
}
