//! What a client knows of the store, and what it has to do next.

use std::collections::VecDeque;

use quorate_sim::SplitMix;
use quorate_sim::plan::Workload;

use super::limits::{BATCH_KEYS, DATA_KEYS, FIXED_KEYS};
use super::op::{Keys, Kind, Op, Outcome, Scan, Way};

/// A client that has crashed goes on under a number that is higher by a multiple of this.
const NUMBERS: u64 = 1_000;
/// A follow-up takes the place of this many of 1000 operations, but never that of a herd.
const FOLLOW_UP_PER_MILLE: u32 = 850;

/// See the module.
#[derive(Debug, Default)]
pub struct Memory {
    is_configured: bool,
    follow_ups: VecDeque<Kind>,
    /// The newest revision that it has seen.
    newest: u64,
    /// The revision of its last compaction.
    compacted: u64,
}

impl Memory {
    /// No client loads the store before it has set the budget.
    pub(super) fn complete(&self, mut op: Op, workload: &Workload, rng: &mut SplitMix) -> Op {
        if !self.is_configured {
            op.kind = Kind::Configure { limits_history: workload.history_s > 0 };
        } else if let Some(next) = self.follow_ups.front()
            && !matches!(op.kind, Kind::Watch(_))
            && rng.chance(FOLLOW_UP_PER_MILLE)
        {
            (op.kind, op.is_follow_up) = (next.clone(), true);
        }
        let go_back = |by: &mut u64| *by = self.newest.saturating_sub(*by).max(self.compacted).max(1);
        match &mut op.kind {
            Kind::Compact { revision }
            | Kind::Read { revision: revision @ 1.., .. }
            | Kind::List { revision: revision @ 1.., .. }
            | Kind::Scan(Scan { way: Way::Past(revision), .. }) => go_back(revision),
            Kind::Watch(herd) => herd.watchers.iter_mut().for_each(|watcher| go_back(&mut watcher.from)),
            _ => {}
        }
        op
    }

    pub(super) fn remember(&mut self, op: &Op, outcome: &Outcome) {
        if op.is_follow_up && !matches!(outcome, Outcome::Failed | Outcome::Unknown) {
            self.follow_ups.pop_front();
        }
        let Outcome::Done { revision } = *outcome else { return };
        self.newest = self.newest.max(revision);
        let load = |keys| Kind::Load { keys, lease: 0 };
        match &op.kind {
            Kind::Configure { .. } => {
                self.is_configured = true;
                self.follow_ups.extend(match op.client % NUMBERS {
                    1 => vec![load(Keys::Fixed(0..FIXED_KEYS)), load(Keys::Data(0..DATA_KEYS))],
                    _ => Vec::new(),
                });
            }
            // A compaction keeps the rows of its own revision, so a put comes first. The sweep lasts for several of these.
            Kind::Delete(keys) => {
                let list = Kind::List { limit: (revision % 3 * 20).cast_signed(), revision: revision / 3 % 3 };
                let mut next = [Kind::Put, list, Kind::Compact { revision: 0 }, load(keys.clone())];
                if revision.is_multiple_of(2) {
                    next[1..].rotate_right(1);
                }
                self.follow_ups.extend(next);
            }
            Kind::Grant { ttl_s } => {
                let first = revision as u32 % (DATA_KEYS - BATCH_KEYS);
                self.follow_ups.push_back(Kind::Load { keys: Keys::Data(first..first + BATCH_KEYS), lease: op.id() });
                // A short one expires.
                self.follow_ups.extend((*ttl_s > 1).then_some(Kind::Revoke { lease: op.id() }));
            }
            Kind::Revoke { .. } => self.follow_ups.push_front(Kind::List { limit: 20, revision: 0 }),
            Kind::Compact { revision } => self.compacted = *revision,
            _ => {}
        }
    }
}
