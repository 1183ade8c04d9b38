use quorate_check::log_order::DURABILITY;

use super::*;
use crate::testing::{TestRun, put};

const SECOND: Duration = Duration::from_secs(1);

/// The lease 1 has a TTL of one second, and the lease 2 of ten.
fn with_leases() -> TestRun {
    let mut run = TestRun::new();
    run.call(Request::Lease(LeaseRequest::Grant { id: 1, ttl_s: 1 }));
    run.call(Request::Lease(LeaseRequest::Grant { id: 2, ttl_s: 10 }));
    run
}

#[test]
fn a_tick_revokes_exactly_the_expired_leases() {
    for (left, violated) in
        [(vec![2], None), (vec![], Some(NEVER_EARLY)), (vec![1, 2], Some(NOT_LATE)), (vec![2, 3], Some(FOLLOWS))]
    {
        let mut run = with_leases();
        run.wait(SECOND);
        run.append(ModelCommand::Tick).observed.leases = left;
        assert_eq!(run.violated(), violated);
    }
}

#[test]
fn a_leader_ticks_soon_after_an_expiry() {
    for (delay_s, violated) in [(2, None), (3, Some(NOT_LATE))] {
        let mut run = with_leases();
        run.wait(SECOND);
        run.call(put("a", "1"));
        run.wait(delay_s * SECOND);
        run.call(put("a", "2"));
        assert_eq!(run.violated(), violated);
    }
}

#[test]
fn a_lease_expires_after_the_faults() {
    for (is_after_faults, violated) in [(false, None), (true, Some(NOT_LATE))] {
        let mut run = with_leases();
        run.wait(4 * SECOND);
        run.call(Request::Lease(LeaseRequest::TimeToLive { id: 1, keys: false })).is_after_faults = is_after_faults;
        assert_eq!(run.violated(), violated);
    }
}

#[test]
fn the_remaining_time_is_bounded_by_a_later_write() {
    for (remaining_s, violated) in [(9, None), (8, Some(REMAINING_TIME))] {
        let mut run = with_leases();
        let lease = Some(LeaseStatus { id: 2, ttl_s: 10, remaining_s });
        let response = Response::Lease(LeaseResponse::TimeToLive { revision: None, lease, keys: Vec::new() });
        run.call_with(Request::Lease(LeaseRequest::TimeToLive { id: 2, keys: false }), Outcome::Ok(response));
        run.wait(SECOND);
        run.call(put("a", "1"));
        assert_eq!(run.violated(), violated);
    }
}

#[test]
fn a_stream_logs_and_answers_each_renewal() {
    for (order, is_logged, violated) in
        [([1, 2], true, None), ([2, 1], true, Some(RESPONDS_IN_ORDER)), ([1, 2], false, Some(DURABILITY))]
    {
        let mut run = with_leases();
        run.call(put("a", "1"));
        run.wait(SECOND / 2);
        run.call(put("a", "2"));
        let stream = run.start(Request::Lease(LeaseRequest::KeepAlive { ids: vec![1, 2] }));
        for id in order {
            let Outcome::Ok(response) = run.commit(Request::Lease(LeaseRequest::Renew { id })) else { panic!() };
            run.log.truncate(run.log.len() - usize::from(!is_logged));
            let message = (run.step(), response);
            run.calls[stream].messages.push(message);
        }
        run.complete(stream, Outcome::Ok(Response::Lease(LeaseResponse::Ended)));
        assert_eq!(run.violated(), violated);
    }
}
