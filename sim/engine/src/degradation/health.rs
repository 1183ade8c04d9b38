//! Compares a node's readiness and health report with what the simulator knows.

use quorate::Health;

use super::conditions::Conditions;
use crate::subject::HealthReport;

/// A report must name a disk whose syncs take this long.
const NAMED_SYNC_MS_MIN: u64 = 500;

/// What one node says, at a time when the conditions have lasted long enough to be noticed.
pub(super) struct Observation<'a> {
    pub(super) conditions: &'a Conditions,
    pub(super) node: u32,
    /// The nodes through which writes and reads have just succeeded, under a leader that still leads.
    pub(super) serving: &'a [u32],
    pub(super) leader: Option<u32>,
}

impl Observation<'_> {
    /// `health` is `None` if the probe got no response.
    pub(super) fn check_probe(&self, health: Option<Health>) -> Result<(), String> {
        let node = self.node;
        let is_serving = self.serving.contains(&node);
        let Some(Health { live, ready, .. }) = health else {
            return if is_serving { Err(format!("n{node} serves, but its probe gets no response")) } else { Ok(()) };
        };
        live.map_err(|why| format!("n{node} fails its liveness probe: {why}"))?;
        let is_hung = self.conditions.nodes().any(|(other, state)| other == node && state.is_hung);
        // Beyond the promised latency, pings of the leader may time out although requests succeed.
        let is_close = self.leader.is_some_and(|leader| self.conditions.are_close(node, leader));
        match ready {
            Err(why) if is_serving && is_close => Err(format!("n{node} serves, but is not ready: {why}")),
            Ok(()) if !self.conditions.can_commit(None) => Err(format!("n{node} is ready, but no write can commit")),
            Ok(()) if is_hung => Err(format!("n{node} is ready, but its disk hangs")),
            _ => Ok(()),
        }
    }

    pub(super) fn check_report(&self, report: &HealthReport) -> Result<(), String> {
        let checked = self.check_verdict(report).and_then(|()| self.check_members(report));
        checked.map_err(|what| format!("the report of n{} {what}: {:?}", self.node, report.findings))
    }

    fn check_verdict(&self, report: &HealthReport) -> Result<(), String> {
        if !report.is_down && !self.conditions.can_commit(None) {
            return Err("is not down, but no write can commit".to_owned());
        }
        // A node cannot know better if it is cut off from all serving ones, or if their pings of the leader time out.
        let pings_leader = |other| self.leader.is_none_or(|leader| self.conditions.are_within_ping(other, leader));
        let is_witness = |other: &u32| self.conditions.are_close(self.node, *other) && pings_leader(*other);
        if report.is_down && self.serving.iter().any(is_witness) {
            return Err("is down, but writes succeed".to_owned());
        }
        Ok(())
    }

    fn check_members(&self, report: &HealthReport) -> Result<(), String> {
        let conditions = self.conditions;
        let says = |text: String| report.findings.iter().any(|finding| finding.contains(&text));
        for (member, state) in conditions.nodes() {
            let name = format!("n{member}");
            if report.safe_to_stop.contains(&name) && !conditions.can_commit(Some(member)) {
                return Err(format!("calls {name} safe to stop, but no write could commit without it"));
            }
            let is_between = |other| conditions.are_close(self.node, other) && conditions.are_close(other, member);
            if conditions.nodes().any(|(other, _)| is_between(other)) && says(format!("member remove {name}")) {
                return Err(format!("advises removing {name}, which runs"));
            }
            let has_bad_disk = state.is_hung || state.sync_ms >= NAMED_SYNC_MS_MIN;
            if has_bad_disk && conditions.are_close(self.node, member) && !says(format!("disk of {name}")) {
                return Err(format!("does not name the disk of {name}"));
            }
        }
        Ok(())
    }
}
