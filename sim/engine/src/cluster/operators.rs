//! What operators do to the membership: they remove members, replace machines, and choose a leader.

use quorate_check::history::Violation;
use quorate_core::NodeId;

use super::{Cluster, Member};
use crate::operator::Order;
use crate::property::SERVES_WITH_A_QUORUM;

impl Cluster {
    /// An operator removes a member; at `back_ns` its machine starts again with an empty disk. Returns whether that is allowed.
    pub fn order_removal(&mut self, index: usize, back_ns: u64) -> bool {
        let member = self.allowed_damage.identities().present_member(self.members[index].machine.node());
        let Some(member) = member.filter(|_| !self.is_ordered(index)) else { return false };
        let may = self.allowed_damage.may_remove(&self.drives(), member, None);
        if may {
            self.remove(index, back_ns, member);
        }
        may
    }

    /// An operator asks another node to remove a member without which there is no quorum.
    pub fn ask_to_lose_the_quorum(&self, index: usize) {
        let Some(member) = self.allowed_damage.identities().present_member(self.members[index].machine.node()) else {
            return;
        };
        let others = self.members.iter().enumerate().filter(|(other, _)| *other != index);
        let Some((asked, live)) = others.filter_map(|(_, other)| Some((other, other.live()?))).next() else { return };
        let witness = self.witness.clone();
        drop(asked.machine.spawn(async move {
            if live.node.remove_member(&NodeId(member).to_string(), false).await.is_ok() {
                let text = format!("n{} was removed, and the members that are left are no quorum", index + 1);
                witness.report(Violation::new(SERVES_WITH_A_QUORUM, text, []));
            } else {
                witness.reached("refused removals that cost the quorum");
            }
        }));
    }

    /// An operator gives a machine without a sound member an empty disk, and the place of its lost member. Returns whether that is allowed.
    pub fn order_replacement(&mut self, index: usize) -> bool {
        let number = self.members[index].machine.node();
        if self.allowed_damage.is_sound(number) || self.is_ordered(index) {
            return false;
        }
        let member = self.allowed_damage.identities().member_at(number);
        if member.is_some_and(|member| !self.allowed_damage.may_remove(&self.drives(), member, Some(number))) {
            return false;
        }
        // It must not become a member by itself meanwhile.
        if !self.end(index, false) {
            self.allowed_damage.identities().set_leaving(None);
            return false;
        }
        self.allowed_damage.sets_aside(number);
        match member {
            Some(member) => self.remove(index, 0, member),
            None => self.orders.push(Order::fulfilled(index)),
        }
        true
    }

    /// Asks any node that runs to make this node the leader.
    pub fn ask_to_lead(&self, node: u32) {
        let asked = self.members.iter().find_map(|member| Some((member.machine.clone(), member.live()?)));
        let Some((machine, live)) = asked else { return };
        let witness = self.witness.clone();
        drop(machine.spawn(async move {
            if live.node.transfer_leadership(Some(&format!("n{node}"))).await.is_ok() {
                witness.reached("leaderships handed over on request");
            }
        }));
    }

    /// Machines whose members were removed start again with an empty disk, if it is time.
    pub fn attend(&mut self, now: u64) {
        let is_due = |order: &Order| order.is_done() && order.back_ns <= now;
        while let Some(at) = self.orders.iter().position(is_due) {
            let mut order = self.orders.remove(at);
            if order.forget_rejoined(self.allowed_damage.identities()) {
                self.witness.reached("removed nodes that joined again under their id");
            }
            let (index, number) = (order.index, self.members[order.index].machine.node());
            if order.is_overtaken(number, self.allowed_damage.identities()) {
                self.allowed_damage.expect(number);
                continue;
            }
            // A member that an earlier life asked for may have been added meanwhile, without that life.
            let former = self.allowed_damage.identities().member_at(number).filter(|member| !order.is_of(*member));
            let has_lost_one = former.is_some();
            if let Some(member) =
                former.filter(|member| self.allowed_damage.may_remove(&self.drives(), *member, Some(number)))
            {
                self.remove(index, order.back_ns, member);
                continue;
            }
            self.wipe(index);
            // If all initial members were replaced, the new nodes would bootstrap another cluster: none on their list knows this one.
            self.members[index].config.join = self.addrs().into_values().flatten().collect();
            // As long as its former member cannot be removed, the cluster does not admit it.
            if !has_lost_one {
                self.allowed_damage.expect(number);
                self.witness.reached("machines that joined with an empty disk");
            }
            self.boot(index);
        }
    }

    /// Whether an operator still has something to do.
    pub fn has_orders(&self) -> bool {
        !self.orders.is_empty()
    }

    /// A machine whose member is still to be removed, or was removed and has not stopped; and which of the two.
    pub fn unfinished_order(&self) -> Option<(u32, &'static str)> {
        self.orders.iter().find_map(|order| {
            let machine = &self.members[order.index].machine;
            let goes_on = machine.is_running()
                && self.allowed_damage.identities().has_left(machine.node())
                && !self.knows_nobody(order.index);
            match order.is_done() {
                false => Some((machine.node(), "was to be removed, and is still a member")),
                true => goes_on.then_some((machine.node(), "was removed, and has not stopped")),
            }
        })
    }

    /// Asks for the removal of a member that may be removed.
    fn remove(&mut self, index: usize, back_ns: u64, member: u64) {
        let (identities, bell) = (self.allowed_damage.identities().clone(), self.bell.clone());
        let processes = self.members.iter().map(Member::process).collect();
        let observers = (bell, self.witness.clone());
        self.orders.push(Order::remove(index, back_ns, member, processes, identities, observers));
    }

    fn is_ordered(&self, index: usize) -> bool {
        self.orders.iter().any(|order| order.index == index)
    }
}
