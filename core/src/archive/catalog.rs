//! The listing of an archive, and the choice among its timelines.

use std::collections::BTreeMap;

use super::{ObjectName, PlanError, RestoreName, Stored, Target, Timeline, TimelineId};

/// All objects of an archive. Objects outside of a timeline, such as those of a nested archive, are ignored.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    timelines: BTreeMap<TimelineId, Timeline>,
    restores: Vec<RestoreName>,
}

impl Catalog {
    /// Adds a listed object. It is fastest in the order of the names.
    pub fn add(&mut self, name: &str, bytes: u64) {
        match ObjectName::parse(name) {
            Some(ObjectName::Base(id, name)) => insert_sorted(&mut self.timeline(id).bases, Stored { name, bytes }),
            Some(ObjectName::Log(id, name)) => insert_sorted(&mut self.timeline(id).logs, Stored { name, bytes }),
            Some(ObjectName::Restore(name)) => self.restores.push(name),
            // Some tools create an empty object for each folder.
            None if name.ends_with('/') => {}
            None => {
                if let Some(id) = TimelineId::of(name) {
                    self.timeline(id).unknown_object.get_or_insert_with(|| name.to_owned());
                }
            }
        }
    }

    /// The timelines, in the order of their restores.
    pub fn timelines(&self) -> impl Iterator<Item = &Timeline> {
        self.timelines.values()
    }

    /// The highest count of restores that any cluster of this archive has, or was given.
    pub fn restores_max(&self) -> u16 {
        let reserved = self.restores.iter().map(|restore| restore.restores);
        self.timelines.keys().map(|id| id.restores).chain(reserved).max().unwrap_or(0)
    }

    /// The highest revision that any cluster of this archive has reached, or was to start with.
    pub fn revision_max(&self) -> u64 {
        let reserved = self.restores.iter().map(|restore| restore.first_revision);
        self.timelines().flat_map(Timeline::points).map(|point| point.revision).chain(reserved).max().unwrap_or(0)
    }

    /// The `requested` timeline, or else the only one that the target can mean. If none has the target, the result is
    /// the one whose [plan](Timeline::plan) explains that best.
    ///
    /// # Errors
    /// There is no such timeline, or more than one.
    pub fn choose(&self, requested: Option<TimelineId>, target: Target) -> Result<&Timeline, PlanError> {
        if let Some(id) = requested {
            return self.timelines.get(&id).ok_or(PlanError::NoSuchTimeline(id));
        }
        let candidates: Vec<_> = self.timelines().filter(|timeline| self.is_candidate(timeline, target)).collect();
        match candidates[..] {
            [timeline] => Ok(timeline),
            [] => {
                let has_begun = |timeline: &&Timeline| {
                    !self.is_inherited(timeline.id, target) && timeline.points().any(|point| !target.precedes(point))
                };
                self.timelines.values().rfind(has_begun).or_else(|| self.timelines().next()).ok_or(PlanError::Empty)
            }
            _ => Err(PlanError::Ambiguous(candidates.iter().map(|timeline| timeline.id).collect())),
        }
    }

    fn is_candidate(&self, timeline: &Timeline, target: Target) -> bool {
        match target {
            Target::Newest => !self.timelines().any(|other| succeeds(other, timeline)),
            _ if self.is_inherited(timeline.id, target) => false,
            _ => timeline.windows().iter().any(|window| window.contains(target)),
        }
    }

    /// Whether the target is a revision that a restored timeline has at most inherited, and otherwise skipped.
    fn is_inherited(&self, timeline: TimelineId, target: Target) -> bool {
        let Target::Revision(revision) = target else { return false };
        self.restores.iter().any(|restore| restore.restores == timeline.restores && revision < restore.first_revision)
    }

    fn timeline(&mut self, id: TimelineId) -> &mut Timeline {
        self.timelines.entry(id).or_insert_with(|| Timeline { id, ..Timeline::default() })
    }
}

/// Whether `new` is a restore or a branch that began after `old` had ended. A copy that runs beside its original is
/// not, and neither is an unrelated cluster.
fn succeeds(new: &Timeline, old: &Timeline) -> bool {
    let is_branch = new.id.restores == old.id.restores && new.id.cluster == old.id.cluster;
    let is_later = new.id.restores > old.id.restores || (is_branch && new.id.branch > old.id.branch);
    is_later && new.points().map(|point| point.time).min() > old.points().map(|point| point.time).max()
}

fn insert_sorted<T: Ord>(list: &mut Vec<T>, item: T) {
    let position = list.partition_point(|other| *other < item);
    list.insert(position, item);
}
