//! Injects operator mistakes.

use super::{FaultEnd, MS, Nemesis};
use crate::cluster::SimCluster;
use crate::plan::{FOUND_WITHIN_MS, Mistake};
use crate::platform::global_now;

impl Nemesis<'_> {
    pub(super) fn inject_mistake(&mut self, cluster: &mut SimCluster, mistake: Mistake) -> Option<FaultEnd> {
        let index = |node: u32| node as usize - 1;
        match mistake {
            Mistake::Restore { node, power } => {
                let saved = cluster.take_snapshot(index(node))?;
                Some(FaultEnd::Restore(Box::new(saved), power))
            }
            Mistake::Copy { node, running } => cluster.copy(index(node), running).map(FaultEnd::CheckRejection),
            Mistake::Clone { from, to } => {
                cluster.hold_back(index(to));
                Some(FaultEnd::Clone(index(from), index(to)))
            }
            Mistake::ForceFlag => {
                cluster.set_force_flag();
                None
            }
            Mistake::Staging { machines, listed, same_token } => {
                Some(FaultEnd::SwitchOff(cluster.start_staging(machines, index(listed), same_token)))
            }
            Mistake::Join { settled, same_token } => {
                Some(FaultEnd::SwitchOff(vec![cluster.start_intruder(settled, same_token)]))
            }
            Mistake::Remove { node } => {
                cluster.request_unsafe_removal(index(node));
                None
            }
        }
    }

    pub(super) fn end_mistake(&mut self, cluster: &mut SimCluster, ending: FaultEnd) {
        let rejection = match ending {
            // Too late: a restored disk must be detected before everything heals.
            FaultEnd::Restore(..) if global_now() >= self.plan.heal_ms * MS => None,
            FaultEnd::Restore(saved, power) => cluster.restore(&saved, power),
            FaultEnd::Clone(from, to) => cluster.start_clone(from, to),
            FaultEnd::CheckRejection(rejection) => {
                // A deadline that has moved still holds, unless another fault comes first.
                let now = global_now();
                let due_ns = cluster.rejection_due_ns(&rejection);
                let faults = self.plan.faults.iter().map(|fault| fault.at_ms).filter(|at_ms| *at_ms >= now / MS);
                if now < due_ns && due_ns < faults.fold(self.plan.heal_ms, u64::min) * MS {
                    self.schedule_at(due_ns, FaultEnd::CheckRejection(rejection));
                } else {
                    cluster.check_rejection(&rejection);
                }
                None
            }
            FaultEnd::SwitchOff(foreign_machines) => {
                for foreign in foreign_machines {
                    cluster.switch_off(foreign);
                }
                None
            }
            _ => None,
        };
        if let Some(rejection) = rejection {
            self.schedule_in(FOUND_WITHIN_MS, FaultEnd::CheckRejection(rejection));
        }
    }
}
