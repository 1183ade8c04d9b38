//! What operators do by mistake.

use super::{Ending, MS, Nemesis};
use crate::cluster::Cluster;
use crate::plan::{FOUND_WITHIN_MS, Mistake};
use crate::platform::global_now;

impl Nemesis<'_> {
    pub(super) fn begin_mistake(&mut self, cluster: &mut Cluster, mistake: Mistake) -> Option<Ending> {
        let index = |node: u32| node as usize - 1;
        match mistake {
            Mistake::Restore { node, power } => {
                let taken = cluster.take_snapshot(index(node))?;
                Some(Ending::Restore(Box::new(taken), power))
            }
            Mistake::Copy { node, running } => cluster.copy(index(node), running).map(Ending::Judge),
            Mistake::Clone { from, to } => {
                cluster.hold_back(index(to));
                Some(Ending::Clone(index(from), index(to)))
            }
            Mistake::ForceFlag => {
                cluster.leave_force_flag();
                None
            }
            Mistake::Staging { machines, listed, same_token } => {
                Some(Ending::Leave(cluster.start_staging(machines, index(listed), same_token)))
            }
            Mistake::Join { settled, same_token } => {
                Some(Ending::Leave(vec![cluster.start_intruder(settled, same_token)]))
            }
            Mistake::Remove { node } => {
                cluster.ask_to_lose_the_quorum(index(node));
                None
            }
        }
    }

    pub(super) fn end_mistake(&mut self, cluster: &mut Cluster, ending: Ending) {
        let due_refusal = match ending {
            // Too late: a restored disk has to be found before everything heals.
            Ending::Restore(..) if global_now() >= self.plan.heal_ms * MS => None,
            Ending::Restore(taken, power) => cluster.restore(&taken, power),
            Ending::Clone(from, to) => cluster.start_clone(from, to),
            Ending::Judge(due_refusal) => {
                cluster.judge(&due_refusal);
                None
            }
            Ending::Leave(foreign_machines) => {
                foreign_machines.into_iter().for_each(|foreign| _ = cluster.switch_off(foreign));
                None
            }
            _ => None,
        };
        if let Some(due_refusal) = due_refusal {
            self.later(FOUND_WITHIN_MS, Ending::Judge(due_refusal));
        }
    }
}
