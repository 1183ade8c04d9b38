use std::future::pending;

use super::*;

#[test]
fn openraft_runtime_suite() {
    openraft_rt::testing::Suite::<Runtime>::test_all();
}

#[test]
fn timeout_fires_although_the_future_uses_up_the_task_budget() {
    // Bounded, so that a starved timer fails the test instead of hanging it.
    let busy = async {
        let started = Moment::now();
        while started.elapsed() < Duration::from_secs(20) {
            tokio::task::coop::consume_budget().await;
        }
    };
    let outcome = Runtime::run(async { Runtime::timeout(Duration::from_millis(5), busy).await });
    assert_eq!(outcome, Err(Elapsed));
}

#[test]
fn longest_durations_neither_overflow_nor_elapse() {
    Runtime::run(async {
        let short = Duration::from_millis(5);
        let forever = Runtime::timeout(Duration::MAX, pending::<()>());
        assert_eq!(Runtime::timeout(short, forever).await, Err(Elapsed));
        let forever = Runtime::sleep_until(Moment::now() + Duration::MAX);
        assert_eq!(Runtime::timeout(short, forever).await, Err(Elapsed));
        let past = Runtime::sleep_until(Moment::now() - Duration::MAX);
        assert_eq!(Runtime::timeout(Duration::from_secs(20), past).await, Ok(()));
    });
}
