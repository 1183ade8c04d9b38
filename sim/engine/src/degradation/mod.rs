//! Liveness under conditions that persist (a plan's [`Degradation`](crate::plan::Degradation)).
//!
//! The promise: as long as a quorum can sync within 1.5 s and exchange messages within 600 ms, the cluster makes
//! progress; and whenever it makes none, it says so and names the cause. A recovered cluster gets the conditions and a
//! steady load, and is judged. If the plan says so, it then loses its leader, and is judged again.
//!
//! The bound on the time until it serves, where E is the longest election timeout, and L the longest sync plus the
//! longest round trip of the quorum:
//!
//! ```text
//!   detection   a dead connection (2 s), or a leader with a bad disk that hands over (5 s)
//!   election    10 E, and 14 L: two rounds, each with a flush in flight, two votes of two syncs, and the first entry
//!   requests    one that was sent too early and reaches its deadline (5 s), and 6 L for a write and a read
//! ```

mod conditions;
mod health;
mod load;
mod priority;

use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate_check::history::Violation;

use self::conditions::Conditions;
use self::health::Observation;
use self::load::Load;
use crate::client::SimClient;
use crate::cluster::SimCluster;
use crate::liveness;
use crate::plan::{LeaderLoss, RunPlan};
use crate::platform::{SimRuntime, global_now};
use crate::property::{ELECTIONS_ARE_BOUNDED, HEALTH_MATCHES_PROGRESS, SLOW_IS_NOT_DOWN};
use crate::subject::Subject;
use crate::text::list;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Every node knows of a hung disk by then: an idle one is probed (2 s), a sync outlasts the request timeout (5 s), and
/// a ping reports that (2 s). A cut link takes less.
const NOTICED_WITHIN: Duration = Duration::from_secs(10);
/// How long a cluster that has begun to serve is watched at least.
const STEADY_FOR: Duration = Duration::from_secs(4);
/// The terms of one judgement: a leader may hand over, and each election may take a few rounds.
const TERMS_MAX: u64 = 6;
/// How long an operator waits for a response.
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a service manager waits for a graceful stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Judges a recovered cluster under the plan's conditions, and then lets it recover again.
///
/// # Errors
/// The first rule that the cluster breaks.
pub(crate) async fn check<S: Subject>(
    cluster: &mut SimCluster,
    client: &mut SimClient<S>,
    plan: &RunPlan,
) -> Result<(), Violation> {
    let running = cluster.healthy().filter(|member| member.live().is_some()).map(|member| member.machine.node());
    let voters: Vec<u32> = running.filter(|node| cluster.fault_model.identities().is_voter(*node)).collect();
    if voters.len() != plan.nodes as usize {
        cluster.monitor().reached("conditions skipped for a missing voter");
        return Ok(());
    }
    priority::await_preferred(cluster, plan, &voters).await?;
    let Some(leader) = leader_of(cluster) else { return Ok(()) };
    let load = Load::start(cluster, client, plan.seed, &voters);
    let conditions = Conditions::impose(cluster, plan, &voters, leader);
    let mut judge = Judge { cluster, client, plan, conditions, load };
    let judged = judge.run().await;
    let Judge { conditions, load, .. } = judge;
    conditions.lift(cluster, plan);
    load.stop().await;
    judged.map_err(|Violation { property, explanation, .. }| {
        let conditions = list(&plan.degradation.conditions);
        Violation::new(property, format!("{explanation}; since n{leader} led, the conditions are: {conditions}"), [])
    })?;
    liveness::check_all(cluster, client, plan).await?;
    priority::check_transfer(cluster, plan, &voters).await
}

fn leader_of(cluster: &SimCluster) -> Option<u32> {
    cluster.leader().map(|index| index as u32 + 1)
}

struct Judge<'a, S: Subject> {
    cluster: &'a mut SimCluster,
    client: &'a SimClient<S>,
    plan: &'a RunPlan,
    conditions: Conditions,
    load: Load,
}

impl<S: Subject> Judge<'_, S> {
    async fn run(&mut self) -> Result<(), Violation> {
        self.judge(self.term()).await?;
        let Some((loss, leader)) = self.plan.degradation.leader_loss.zip(leader_of(self.cluster)) else {
            return Ok(());
        };
        let term = self.term();
        if !self.lose(leader, loss).await {
            return Ok(());
        }
        self.cluster.monitor().reached("leaders lost under persistent conditions");
        self.judge(term).await.map_err(|Violation { property, explanation, .. }| {
            Violation::new(property, format!("after the loss of n{leader} ({loss:?}), {explanation}"), [])
        })
    }

    /// Returns whether the fault model has allowed the loss.
    async fn lose(&mut self, node: u32, loss: LeaderLoss) -> bool {
        let index = node as usize - 1;
        conditions::record(self.cluster, "fault", &format!("lose the leader: {loss:?}"));
        // On a hung disk a graceful stop fails, as it must, because it cannot close the log.
        let is_hung = self.conditions.nodes().any(|(other, state)| other == node && state.is_hung);
        if loss == LeaderLoss::Stop && !is_hung && self.cluster.request_stop(index).is_some() {
            let deadline_ns = after(STOP_TIMEOUT);
            while !self.cluster.members[index].has_stopped() && global_now() < deadline_ns {
                SimRuntime::sleep(POLL_INTERVAL).await;
            }
        }
        let is_down = self.cluster.crash(index, loss == LeaderLoss::PowerLoss);
        if is_down {
            self.conditions.record_loss(node);
        }
        is_down
    }

    /// Applies all rules to the cluster as it is now. It was in `first_term` before its last change.
    async fn judge(&self, first_term: u64) -> Result<(), Violation> {
        let noticed_ns = after(NOTICED_WITHIN);
        self.await_service().await?;
        let mut steady_from = (global_now(), self.term());
        SimRuntime::sleep(STEADY_FOR.max(Duration::from_nanos(noticed_ns.saturating_sub(global_now())))).await;
        if steady_from.1 != self.term() {
            // A leader with a bad disk serves for a few seconds before it hands over.
            self.await_service().await?;
            steady_from = (global_now(), self.term());
            SimRuntime::sleep(STEADY_FOR).await;
        }
        let term = self.term();
        let serving = self.await_service().await?;
        let terms = self.term() - first_term;
        if terms > TERMS_MAX {
            return Err(Violation::new(ELECTIONS_ARE_BOUNDED, format!("the term has risen {terms} times"), []));
        }
        if !serving.is_empty() && steady_from.1 == self.term() {
            self.cluster.monitor().reached("slow quorums that served steadily");
            // A starved leader from outside the quorum may serve too. Its clock rightly stops in its long pauses.
            if leader_of(self.cluster).is_some_and(|leader| serving.contains(&leader)) {
                self.check_cluster_time(steady_from.0)?;
            }
        }
        if !self.conditions.can_commit(None) {
            self.cluster.monitor().reached("conditions under which no write can commit");
        }
        let mut checked = self.check_health(&serving, term).await;
        if checked.is_err() && self.term() == term {
            // A leader that hands over stops serving before any term rises, on slow disks for seconds. Only if that
            // has happened is the check repeated, under its successor.
            let serving = self.await_service().await?;
            if self.term() != term {
                checked = self.check_health(&serving, self.term()).await;
            }
        }
        checked.map_err(|why| Violation::new(HEALTH_MATCHES_PROGRESS, why, []))
    }

    /// The highest term that any node has had.
    fn term(&self) -> u64 {
        self.cluster.monitor().stats().terms
    }

    /// If a quorum must serve, waits for a new write and a new read through its nodes, and returns those that served.
    async fn await_service(&self) -> Result<Vec<u32>, Violation> {
        let quorum = self.conditions.must_serve();
        if quorum.is_empty() {
            return Ok(Vec::new());
        }
        let election_ms = 10 * self.plan.setup.heartbeat_ms;
        let within = Duration::from_millis(10_000 + 10 * election_ms + 20 * self.conditions.latency_ms(&quorum));
        let since_ns = global_now();
        let deadline_ns = after(within);
        loop {
            let leader = leader_of(self.cluster);
            let expected = leader.map(|leader| self.conditions.must_serve_under(leader)).unwrap_or_default();
            let missing = expected.iter().find_map(|node| Some((node, self.load.missing(*node, since_ns)?)));
            let what = match missing {
                None if !expected.is_empty() => return Ok(expected),
                None => "the quorum has no leader".to_owned(),
                Some((node, kind)) => format!("no {kind} through n{node} succeeds"),
            };
            if global_now() > deadline_ns {
                let why = format!("{what} within {within:?}, up to term {}", self.term());
                return Err(Violation::new(SLOW_IS_NOT_DOWN, why, []));
            }
            SimRuntime::sleep(POLL_INTERVAL).await;
        }
    }

    /// Leases must keep expiring. Commands are applied with varying delays, so half of the real time is enough.
    fn check_cluster_time(&self, since_ns: u64) -> Result<(), Violation> {
        let log = self.cluster.monitor().run_log();
        let times = log.applied.commands.iter().map(|command| (log.applied_ns[&command.at.index], command.time));
        let times: Vec<_> = times.filter(|(applied_ns, _)| *applied_ns >= since_ns).collect();
        let Some((first, last)) = times.first().zip(times.last()) else { return Ok(()) };
        let elapsed = Duration::from_nanos(last.0.saturating_sub(first.0));
        let counted = last.1.saturating_sub(first.1);
        if elapsed >= STEADY_FOR && counted < elapsed / 2 {
            let why = format!("the cluster time has advanced by only {counted:?} in {elapsed:?}");
            return Err(Violation::new(SLOW_IS_NOT_DOWN, why, []));
        }
        Ok(())
    }

    /// Asks every node. `serving` have served in `term`; an election since then excuses them.
    async fn check_health(&self, serving: &[u32], term: u64) -> Result<(), String> {
        for (node, _) in self.conditions.nodes() {
            let process = self.cluster.members[node as usize - 1].process();
            let probe = self.client.probe(&process, OPERATOR_TIMEOUT);
            let report = self.client.health_report(&process, OPERATOR_TIMEOUT);
            let (health, report) = futures_util::future::join(probe, report).await;
            let serving = if self.term() == term { serving } else { &[] };
            let observation =
                Observation { conditions: &self.conditions, node, serving, leader: leader_of(self.cluster) };
            observation.check_probe(health)?;
            report.map_or(Ok(()), |report| observation.check_report(&report))?;
        }
        Ok(())
    }
}

fn after(duration: Duration) -> u64 {
    global_now() + duration.as_nanos() as u64
}
