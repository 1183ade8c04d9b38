//! Fixed logs whose cluster time is correct, runs fast, or decreases.

use std::time::Duration;

use quorate_check::cluster_time::{NEVER_BACK, NEVER_FAST, Write, check};

/// Each write is (invocation, completion, cluster time), in milliseconds.
fn check_ms(writes: &[(u64, u64, u64)], slack_ms: u64) -> Result<(), &'static str> {
    let write = |(operation, &(invoke, complete, time)): (usize, &(u64, u64, u64))| Write {
        operation,
        invoke_ns: invoke * 1_000_000,
        complete_ns: complete * 1_000_000,
        time: Duration::from_millis(time),
    };
    let writes: Vec<Write> = writes.iter().enumerate().map(write).collect();
    check(&writes, 50, Duration::from_millis(slack_ms)).map_err(|violation| violation.property)
}

#[test]
fn cluster_time_may_run_slow_or_stop() {
    assert_eq!(
        check_ms(&[(1_000, 1_010, 500), (2_000, 2_010, 1_510), (9_000, 9_010, 1_510), (9_500, 9_510, 2_000)], 0),
        Ok(())
    );
    assert_eq!(check_ms(&[(1_000, 1_010, 0), (2_000, 2_010, 1_055)], 0), Ok(()), "a clock that is 5% fast");
}

#[test]
fn fast_or_decreasing_cluster_time_is_detected() {
    assert_eq!(check_ms(&[(1_000, 1_010, 0), (2_000, 2_010, 1_100)], 0), Err(NEVER_FAST));
    assert_eq!(check_ms(&[(1_000, 1_010, 0), (2_000, 2_010, 1_100)], 50), Ok(()), "within the slack");
    // The last write is consistent with its predecessor, but not with the first.
    assert_eq!(check_ms(&[(1_000, 1_010, 0), (1_100, 3_000, 900), (1_900, 1_990, 1_100)], 0), Err(NEVER_FAST));
    assert_eq!(check_ms(&[(1_000, 1_010, 700), (5_000, 5_010, 699)], 0), Err(NEVER_BACK));
}
