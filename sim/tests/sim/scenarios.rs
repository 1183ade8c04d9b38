//! How a cluster behaves when a node is stopped, corrupted or partitioned, one case per test.
//!
//! Each test starts with a cluster that node 1 leads. The general rules apply too: a read that misses an acknowledged
//! write fails the test, as does a cluster that does not heal after the last step. The steps are defined in
//! [`quorate_sim::scenario`].
use quorate_sim::plan::Place::{Identity, Log, Store};
use quorate_sim::plan::TailLoss;
use quorate_sim::scenario::AS_WRITTEN;
use quorate_sim::scenario::NodeState::*;
use quorate_sim::scenario::Step::{self, *};
use sim::run::play;

/// Keeps one step per line, which rustfmt would not do in an array.
macro_rules! scenario {
    (nodes: $nodes:literal; $($step:expr;)+) => { check($nodes, &[$($step),+]) };
}

#[test]
fn a_follower_that_was_down_catches_up_from_the_log() {
    scenario! {
        nodes: 3;
        Kill(3);
        Write(1, 10);
        Start(3);
        Until(3, CaughtUp);
        Write(3, 1);
        Counted("snapshots installed", 0);
    }
}

#[test]
fn a_follower_that_is_behind_the_log_gets_a_snapshot() {
    scenario! {
        nodes: 3;
        Kill(3);
        Write(1, 100);
        Until(1, Purged);
        Start(3);
        Until(3, CaughtUp);
        Write(3, 1);
        Until(3, CaughtUp);
        Counted("snapshots installed", 1);
    }
}

#[test]
fn a_leader_that_is_killed_comes_back_as_a_follower() {
    scenario! {
        nodes: 3;
        Kill(1);
        Write(2, 5);
        Start(1);
        Until(1, CaughtUp);
        Until(1, Follows);
    }
}

#[test]
fn a_partitioned_leader_serves_no_client() {
    scenario! {
        nodes: 3;
        CutOff(1);
        ReadFails(1);
        WriteFails(1);
        Until(1, NotReady);
        Write(2, 5);
        Reconnect;
        Until(1, Follows);
        Read(1);
    }
}

#[test]
fn a_leader_that_was_paused_reads_what_its_successor_wrote() {
    scenario! {
        nodes: 3;
        Pause(1);
        Write(2, 5);
        Resume(1);
        Read(1);
        Until(1, Follows);
    }
}

#[test]
fn a_node_that_lacks_committed_writes_is_not_elected() {
    scenario! {
        nodes: 3;
        // A connection that is only cut would still deliver the writes afterwards.
        Kill(3);
        Write(1, 5);
        Kill(1);
        Start(3);
        Until(2, Leads);
        Until(3, CaughtUp);
    }
}

#[test]
fn five_nodes_tolerate_two_failures_but_not_three() {
    scenario! {
        nodes: 5;
        Kill(4);
        Kill(5);
        Write(1, 5);
        Kill(3);
        WriteFails(1);
        ReadFails(2);
        Start(5);
        Write(5, 5);
    }
}

#[test]
fn acknowledged_writes_survive_a_power_loss_of_all() {
    scenario! {
        nodes: 3;
        Write(1, 10);
        PowerLoss(1);
        PowerLoss(2);
        PowerLoss(3);
        Start(2);
        Start(3);
        Read(3);
        Until(3, CaughtUp);
    }
}

#[test]
fn a_corrupt_store_is_rebuilt() {
    scenario! {
        nodes: 3;
        Write(1, 50);
        Stop(3);
        Damage(3, Store);
        Start(3);
        Until(3, CaughtUp);
        Counted("stores rebuilt", 1);
        Read(3);
    }
}

#[test]
fn a_node_with_a_corrupt_log_stays_out_until_it_is_replaced() {
    scenario! {
        nodes: 3;
        Stop(3);
        Damage(3, Log);
        Start(3);
        Until(3, StaysOut);
        Write(1, 5);
        Replace(3);
        Until(3, Votes);
        Until(3, CaughtUp);
    }
}

#[test]
fn a_node_whose_log_has_lost_its_end_stays_out_until_it_is_replaced() {
    for (end, loss) in [(Stop(3), TailLoss::Cut), (Kill(3), TailLoss::Zeroed), (PowerLoss(3), TailLoss::Deleted)] {
        scenario! {
            nodes: 3;
            Write(1, 20);
            Idle(2);
            end;
            LoseLogTail(3, loss);
            Start(3);
            Until(3, StaysOut);
            Counted("starts that failed on corruption", 1);
            Write(1, 5);
            Replace(3);
            Until(3, Votes);
            Until(3, CaughtUp);
        }
    }
}

#[test]
fn a_node_with_a_corrupt_identity_does_not_start() {
    scenario! {
        nodes: 3;
        Stop(1);
        Damage(1, Identity);
        Start(1);
        Until(1, StaysOut);
        Counted("starts that failed on corruption", 1);
        Write(2, 5);
    }
}

#[test]
fn a_node_that_lost_its_disk_stays_out_until_it_is_replaced() {
    scenario! {
        nodes: 3;
        Wipe(3);
        Start(3);
        Until(3, StaysOut);
        Replace(3);
        Until(3, Votes);
        Kill(1);
        Write(3, 5);
    }
}

#[test]
fn a_node_whose_sync_fails_stops_and_can_start_again() {
    scenario! {
        nodes: 3;
        FailSync(3);
        Write(1, 5);
        Until(3, DiskFailed);
        Start(3);
        Until(3, CaughtUp);
    }
}

#[test]
fn a_node_with_a_full_disk_catches_up_when_there_is_space() {
    scenario! {
        nodes: 3;
        FillDisk(3);
        Write(1, 100);
        Until(3, DiskFull);
        FreeDisk(3);
        Until(3, CaughtUp);
        Write(3, 5);
    }
}

#[test]
fn a_sole_voter_on_a_full_disk_waits_for_no_other_leader_after_a_restart() {
    scenario! {
        nodes: 1;
        FillDisk(1);
        Kill(1);
        Start(1);
        Until(1, DiskFull);
        Idle(1);
        // A read alone would wait for a late election.
        Counted("leaders", 2);
        ReadSucceeds(1);
    }
}

/// As a lease of 30 s needs it to.
#[test]
fn the_cluster_time_of_an_idle_node_advances_although_it_keeps_restarting() {
    let restarts = [Idle(8), Kill(1), Start(1)].repeat(5);
    check(1, &[&restarts[..], &[Idle(8), TimeIsPast(1, 30)]].concat());
}

#[test]
fn a_leader_that_is_removed_stops_and_the_others_serve() {
    scenario! {
        nodes: 3;
        Remove(1);
        Until(1, Removed);
        Write(2, 5);
        Read(3);
    }
}

#[test]
fn a_node_at_another_address_is_found_and_can_lead() {
    scenario! {
        nodes: 3;
        Stop(3);
        Move(3);
        Write(1, 5);
        Start(3);
        Until(3, CaughtUp);
        HandOverTo(3);
        Write(2, 5);
    }
}

#[test]
fn a_failed_scenario_step_is_reported() {
    for (steps, expected) in [
        (&[Kill(3), Until(3, Leads)][..], "step 2, Until(3, Leads): not within"),
        (&[WriteFails(2)], "it succeeded"),
        (&[Wipe(2), Wipe(3)], "step 2, Wipe(3): the fault model does not allow this corruption"),
        (&[Counted("stores rebuilt", 1)], "the counts are"),
    ] {
        let violation = play(0, 3, steps).violation.expect(expected);
        assert_eq!(violation.property, AS_WRITTEN);
        assert!(violation.explanation.contains(expected), "{violation:?}");
    }
}

/// Plays the steps with several seeds: they must not depend on one order of events.
#[track_caller]
fn check(nodes: u32, steps: &[Step]) {
    for seed in 0..3 {
        let report = play(seed, nodes, steps);
        assert!(report.violation.is_none(), "{}", report.describe("run this test again"));
    }
}
