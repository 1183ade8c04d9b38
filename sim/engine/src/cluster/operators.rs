//! Operator actions on the membership: removals, replacements and leadership transfers.

use openraft_rt::AsyncRuntime;
use quorate_check::history::Violation;
use quorate_core::NodeId;

use super::{SimCluster, SimMember};
use crate::operator::{MemberRemoval, RequestOutcome};
use crate::platform::SimRuntime;
use crate::process::LiveNode;
use crate::property::SERVES_WITH_A_QUORUM;
use crate::subject::OperatorRequest;

impl SimCluster {
    /// Removes a member; at `rejoin_ns` its machine restarts with an empty disk. Returns whether that is allowed.
    pub fn request_removal(&mut self, index: usize, rejoin_ns: u64) -> bool {
        let member = self.fault_model.identities().current_member(self.members[index].machine.node());
        let Some(member) = member.filter(|_| !self.is_being_removed(index)) else { return false };
        let may = self.fault_model.may_remove(&self.drives(), member, None);
        if may {
            self.remove(index, rejoin_ns, member);
        }
        may
    }

    /// Requests, through another node, the removal of a member that the quorum needs.
    pub fn request_unsafe_removal(&self, index: usize) {
        let Some(member) = self.fault_model.identities().current_member(self.members[index].machine.node()) else {
            return;
        };
        let others = self.members.iter().enumerate().filter(|(other, _)| *other != index);
        let Some((via, live)) = others.filter_map(|(_, other)| Some((other, other.live()?))).next() else { return };
        let monitor = self.monitor.clone();
        self.request(OperatorRequest::Remove(NodeId(member)), via, live, move |is_granted| {
            if is_granted {
                let text = format!("n{} was removed, and the remaining members are not a quorum", index + 1);
                monitor.report(Violation::new(SERVES_WITH_A_QUORUM, text, []));
            } else {
                monitor.reached("removals rejected to preserve the quorum");
            }
        });
    }

    /// Gives an unhealthy machine an empty disk and replaces its lost member. Returns whether that is allowed.
    pub fn request_replacement(&mut self, index: usize) -> bool {
        let number = self.members[index].machine.node();
        if self.fault_model.is_healthy(number) || self.is_being_removed(index) {
            return false;
        }
        let member = self.fault_model.identities().member_at(number);
        if member.is_some_and(|member| !self.fault_model.may_remove(&self.drives(), member, Some(number))) {
            return false;
        }
        // The machine must not rejoin on its own meanwhile.
        if !self.crash(index, false) {
            self.fault_model.identities().set_leaving(None);
            return false;
        }
        self.fault_model.retire(number);
        match member {
            Some(member) => self.remove(index, 0, member),
            None => self.removals.push(MemberRemoval::completed(index)),
        }
        true
    }

    /// Requests a leadership transfer to `node`, through any running node.
    pub fn request_transfer(&self, node: u32) {
        let Some((via, live)) = self.members.iter().find_map(|member| Some((member, member.live()?))) else { return };
        let monitor = self.monitor.clone();
        let id = self.fault_model.identities().current_id(node).map(NodeId);
        self.request(OperatorRequest::Transfer { name: format!("n{node}"), id }, via, live, move |is_granted| {
            if is_granted {
                monitor.reached("requested leadership transfers");
            }
        });
    }

    /// Restarts the machines of removed members with an empty disk, once they are due.
    pub fn poll_removals(&mut self, now: u64) {
        let is_due = |removal: &MemberRemoval| removal.is_done() && removal.rejoin_ns <= now;
        while let Some(at) = self.removals.iter().position(is_due) {
            let mut removal = self.removals.remove(at);
            if removal.forget_rejoined(self.fault_model.identities()) {
                self.monitor.reached("removed nodes that rejoined under their id");
            }
            let index = removal.index;
            let number = self.members[removal.index].machine.node();
            if removal.is_superseded(number, self.fault_model.identities()) {
                self.fault_model.expect_rejoin(number);
                continue;
            }
            // A join request of an earlier generation may have added a member meanwhile, which has no node.
            let former = self.fault_model.identities().member_at(number).filter(|member| !removal.removes(*member));
            let has_lost_one = former.is_some();
            if let Some(member) =
                former.filter(|member| self.fault_model.may_remove(&self.drives(), *member, Some(number)))
            {
                self.remove(index, removal.rejoin_ns, member);
                continue;
            }
            self.wipe(index);
            // If all initial members were replaced, the new nodes would bootstrap another cluster: no node on their
            // list knows this one.
            self.members[index].config.join = self.addrs().into_values().flatten().collect();
            // As long as its former member cannot be removed, the cluster does not admit it.
            if !has_lost_one {
                self.fault_model.expect_rejoin(number);
                self.monitor.reached("machines that joined with an empty disk");
            }
            self.boot(index);
        }
    }

    /// Whether a removal is in progress.
    pub fn has_removals(&self) -> bool {
        !self.removals.is_empty()
    }

    /// A machine whose member is still to be removed, or was removed and has not stopped, with a text that says which.
    pub fn pending_removal(&self) -> Option<(u32, &'static str)> {
        self.removals.iter().find_map(|removal| {
            let machine = &self.members[removal.index].machine;
            let goes_on = machine.is_running()
                && self.fault_model.identities().has_left(machine.node())
                && !self.all_peers_moved(removal.index);
            if removal.is_done() {
                goes_on.then_some((machine.node(), "was removed, and has not stopped"))
            } else {
                Some((machine.node(), "was to be removed, and is still a member"))
            }
        })
    }

    /// Starts a removal that the fault model allows.
    fn remove(&mut self, index: usize, rejoin_ns: u64, member: u64) {
        let identities = self.fault_model.identities().clone();
        let wake = self.wake.clone();
        let processes = self.members.iter().map(SimMember::process).collect();
        let observers = (wake, self.monitor.clone());
        let nodes = (processes, self.operator_api.clone());
        self.removals.push(MemberRemoval::start(index, rejoin_ns, member, nodes, identities, observers));
    }

    /// Sends a request once, and tells `done` whether it was granted.
    fn request(
        &self,
        request: OperatorRequest,
        via: &SimMember,
        live: LiveNode,
        done: impl FnOnce(bool) + Send + 'static,
    ) {
        if let Some(sent) = (self.operator_api)(&request, via.process(), live.clone()) {
            return drop(SimRuntime::spawn(async move { done(sent.await == RequestOutcome::Granted) }));
        }
        drop(via.machine.spawn(async move {
            let result = match request {
                OperatorRequest::Remove(member) => live.node.remove_member(&member.to_string(), false).await,
                OperatorRequest::Transfer { name, .. } => live.node.transfer_leadership(Some(&name)).await,
            };
            done(result.is_ok());
        }));
    }

    fn is_being_removed(&self, index: usize) -> bool {
        self.removals.iter().any(|removal| removal.index == index)
    }
}
