//! A client's view of the store, and its queued follow-up operations.

use std::collections::VecDeque;

use quorate_sim::SplitMix;
use quorate_sim::plan::Workload;

use super::limits::{BATCH_KEYS, DATA_KEYS, FIXED_KEYS};
use super::op::{KeySet, Op, OpKind, Outcome, ScanMode, ScanTxn};

/// A crashed client continues under an id that is higher by a multiple of this.
const CLIENT_ID_STRIDE: u64 = 1_000;
/// How many of 1000 operations a follow-up replaces. It never replaces a herd.
const FOLLOW_UP_PER_MILLE: u32 = 850;

/// A client's view of the store, and its queued follow-up operations.
#[derive(Debug, Default)]
pub struct ClientState {
    is_configured: bool,
    follow_ups: VecDeque<OpKind>,
    /// The highest revision seen.
    newest: u64,
    /// The revision of the client's last compaction.
    compacted: u64,
}

impl ClientState {
    /// No client loads the store before it has set the budget.
    pub(super) fn fill_in(&self, mut op: Op, workload: &Workload, rng: &mut SplitMix) -> Op {
        if !self.is_configured {
            op.kind = OpKind::Configure { limits_history: workload.history_s > 0 };
        } else if let Some(next) = self.follow_ups.front()
            && !matches!(op.kind, OpKind::Watch(_))
            && rng.chance(FOLLOW_UP_PER_MILLE)
        {
            (op.kind, op.is_follow_up) = (next.clone(), true);
        }
        let go_back = |by: &mut u64| *by = self.newest.saturating_sub(*by).max(self.compacted).max(1);
        match &mut op.kind {
            OpKind::Compact { revision }
            | OpKind::Read { revision: revision @ 1.., .. }
            | OpKind::List { revision: revision @ 1.., .. }
            | OpKind::Scan(ScanTxn { mode: ScanMode::AtRevision(revision), .. }) => go_back(revision),
            OpKind::Watch(herd) => herd.watchers.iter_mut().for_each(|watcher| go_back(&mut watcher.from)),
            _ => {}
        }
        op
    }

    pub(super) fn update(&mut self, op: &Op, outcome: &Outcome) {
        if op.is_follow_up && !matches!(outcome, Outcome::Failed | Outcome::Unknown) {
            self.follow_ups.pop_front();
        }
        let Outcome::Done { revision } = *outcome else { return };
        self.newest = self.newest.max(revision);
        let load = |keys| OpKind::Load { keys, lease: 0 };
        match &op.kind {
            OpKind::Configure { .. } => {
                self.is_configured = true;
                self.follow_ups.extend(match op.client % CLIENT_ID_STRIDE {
                    1 => vec![load(KeySet::Fixed(0..FIXED_KEYS)), load(KeySet::Data(0..DATA_KEYS))],
                    _ => Vec::new(),
                });
            }
            // A compaction keeps the rows of its own revision, so a put comes first. The sweep spans several of these.
            OpKind::Delete(keys) => {
                let list = OpKind::List { limit: (revision % 3 * 20).cast_signed(), revision: revision / 3 % 3 };
                let mut next = [OpKind::Put, list, OpKind::Compact { revision: 0 }, load(keys.clone())];
                if revision.is_multiple_of(2) {
                    next[1..].rotate_right(1);
                }
                self.follow_ups.extend(next);
            }
            OpKind::Grant { ttl_s } => {
                let first = revision as u32 % (DATA_KEYS - BATCH_KEYS);
                self.follow_ups
                    .push_back(OpKind::Load { keys: KeySet::Data(first..first + BATCH_KEYS), lease: op.id() });
                // A lease with a short TTL is left to expire.
                self.follow_ups.extend((*ttl_s > 1).then_some(OpKind::Revoke { lease: op.id() }));
            }
            OpKind::Revoke { .. } => self.follow_ups.push_front(OpKind::List { limit: 20, revision: 0 }),
            OpKind::Compact { revision } => self.compacted = *revision,
            _ => {}
        }
    }
}
