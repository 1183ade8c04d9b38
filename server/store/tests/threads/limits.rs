//! The limits on concurrent work, on memory and on logins.

#[path = "../../src/service/limiter.rs"]
#[expect(dead_code, reason = "a knob has its default here")]
mod limiter;
#[path = "../../src/service/auth/login_throttle.rs"]
#[expect(dead_code, reason = "only what threads do with it is tested here")]
mod login_throttle;

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use futures_util::FutureExt;

use self::limiter::WorkLimiter;
use self::login_throttle::LoginThrottle;
use crate::service::memory::{MemoryKind, MemoryPool};
use crate::sync::AtomicUsize;
use crate::{explore_schedules, join, one_of, spawn};

fn enter_and_leave(inside: &AtomicUsize, inside_max: usize) {
    assert!(inside.fetch_add(1, SeqCst) < inside_max, "more than {inside_max} run at once");
    inside.fetch_sub(1, SeqCst);
}

/// Even if a waiter that was woken gives up.
#[test]
fn every_waiter_gets_a_work_permit_within_the_limit() {
    explore_schedules(|| {
        let running_max = one_of(&[1, 2]);
        let limiter = WorkLimiter::new(running_max);
        let running = Arc::new(AtomicUsize::new(0));
        join([false, true, false, false].map(|gives_up| {
            let limiter = limiter.clone();
            let running = running.clone();
            spawn(async move {
                let permit = limiter.acquire();
                if let Some(_permit) = if gives_up { permit.now_or_never() } else { Some(permit.await) } {
                    enter_and_leave(&running, running_max);
                }
            })
        }));
        let permits = Vec::from_iter((0..=running_max).map(|_| limiter.acquire().now_or_never()));
        assert_eq!(permits.iter().flatten().count(), running_max);
    });
}

/// Even if a waiter disconnects.
#[test]
fn every_password_of_an_address_is_checked_within_the_limit() {
    explore_schedules(|| {
        let hashes_max = one_of(&[1, 2]);
        let throttle = LoginThrottle::new(hashes_max);
        let checking = Arc::new(AtomicUsize::new(0));
        let address = Some([10, 0, 0, 1].into());
        join([("ann", false), ("ann", true), ("bob", false), ("eve", false)].map(|(name, gives_up)| {
            let throttle = throttle.clone();
            let checking = checking.clone();
            spawn(async move {
                let check = async {
                    let mut attempt = throttle.start(address, name).await.expect("few attempts wait");
                    attempt.acquire_address().await.expect("few attempts wait");
                    enter_and_leave(&checking, hashes_max as usize);
                    if one_of(&[false, true]) {
                        attempt.release();
                    } else {
                        attempt.fail([0; 32]);
                    }
                };
                if gives_up {
                    check.now_or_never();
                } else {
                    check.await;
                }
            })
        }));
        assert!(["ann", "bob", "eve"].iter().all(|name| throttle.is_free(address, name)));
    });
}

/// Even if a waiter gives up just when it is served.
#[test]
fn every_waiter_gets_its_memory_within_the_limit() {
    const UNIT: usize = 1 << 20;
    explore_schedules(|| {
        let pool = MemoryPool::new(16 * UNIT);
        let accounts = [pool.account(), pool.account()];
        let holding = Arc::new(AtomicUsize::new(0));
        join([false, true, false, false].map(|gives_up| {
            let account = one_of(&accounts);
            let holding = holding.clone();
            spawn(async move {
                let memory = account.reserve(MemoryKind::Responses, 4 * UNIT);
                if let Some(_memory) = if gives_up { memory.now_or_never() } else { Some(memory.await) } {
                    enter_and_leave(&holding, 2);
                }
            })
        }));
        let stats = pool.stats(MemoryKind::Responses);
        assert_eq!((stats.used_bytes, stats.waiting), (0, 0));
    });
}
