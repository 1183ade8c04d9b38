//! Draws operations. Most of the time, clients compete for one lock and one election.

use quorate_sim::SplitMix;
use quorate_sim::plan::Workload;
use quorate_sim::subject::Serials;

use super::op::{AcquireCall, ELECTION, HolderKey, LOCK, ListedMember, Op, Outcome};

/// The longest wait. A client waits five seconds for any response.
const WAIT_MS_MAX: u64 = 2_000;
/// Hashes are requested at multiples of this revision, so that clients request the same ones.
const HASHED_EVERY: u64 = 4;

/// Draws an operation. [`ClientState::fill_in`] fills in what the client knows.
pub(super) fn draw(workload: &Workload, rng: &mut SplitMix, serials: &Serials) -> Op {
    let name = if rng.chance(500) { LOCK } else { ELECTION };
    // Few URLs, so that clients collide. No node listens at any of them.
    let url = format!("http://absent{}:2380", rng.below(8));
    let bytes = workload.padding_bytes;
    match rng.below(50) {
        0..3 => Op::Observe { name, duration_ms: rng.skewed(20, WAIT_MS_MAX) },
        3..7 => Op::Put { key: format!("k{}", rng.below(workload.keys.into())), bytes },
        7 => Op::Compact(0),
        8..12 => Op::Hash(0),
        12 => Op::Quota(rng.skewed(2, 100) * (100 + bytes as u64)),
        13 => Op::RaiseAlarm(serials.client),
        14..17 => Op::Add { url, is_learner: rng.chance(200) },
        17..19 => Op::Update { id: 0, url },
        19..21 => Op::Remove(0),
        21..25 => Op::List,
        _ => Op::Acquire(AcquireCall {
            name,
            lease: serials.client,
            ttl_s: rng.between(1, 3),
            timeout_ms: rng.skewed(2, WAIT_MS_MAX),
            linger_ms: rng.skewed(1, WAIT_MS_MAX),
        }),
    }
}

/// A client's view of its locks, the alarms and the members.
#[derive(Default)]
pub struct ClientState {
    /// The queue in which the client may have a key.
    wanted: Option<&'static str>,
    held: Option<HolderKey>,
    /// An alarm that may be active.
    alarm: Option<u64>,
    lacks_space: bool,
    members: Vec<ListedMember>,
    newest: u64,
}

impl ClientState {
    pub(super) fn fill_in(&self, op: Op, rng: &mut SplitMix) -> Op {
        if let Some(id) = self.alarm.filter(|_| !matches!(op, Op::List | Op::Put { .. })) {
            return Op::Disarm(id);
        }
        if self.lacks_space {
            return if rng.chance(500) { Op::Quota(0) } else { Op::Compact(self.newest) };
        }
        match (op, &self.held) {
            (Op::Acquire(_), Some(held)) => match (rng.below(8), held.created) {
                (0, _) => Op::Revoke(held.lease),
                (_, None) => Op::Unlock(held.key.clone()),
                (1..3, _) => Op::Proclaim(held.clone()),
                _ => Op::Resign(held.clone()),
            },
            (Op::Acquire(request), None) => {
                Op::Acquire(AcquireCall { name: self.wanted.unwrap_or(request.name), ..request })
            }
            (Op::Compact(_), _) => Op::Compact(self.newest),
            (Op::Hash(_), _) => Op::Hash(self.newest - self.newest % HASHED_EVERY),
            (Op::Update { url, .. }, _) => self.one_of(rng, |_| true).map_or(Op::List, |id| Op::Update { id, url }),
            // Only the run's operator knows which real nodes can be removed safely.
            (Op::Remove(_), _) => self.one_of(rng, |member| member.name.is_empty()).map_or(Op::List, Op::Remove),
            (op, _) => op,
        }
    }

    pub(super) fn update(&mut self, op: &Op, outcome: &Outcome) {
        self.newest = self.newest.max(outcome.revision());
        self.lacks_space = matches!(outcome, Outcome::NoSpace);
        match (op, outcome) {
            (_, Outcome::Acquired(held)) => (self.wanted, self.held) = (None, Some(held.clone())),
            (_, Outcome::Listed(list)) => self.members.clone_from(&list.members),
            (Op::Acquire(request), _) => self.wanted = Some(request.name),
            (Op::Unlock(_) | Op::Resign(_) | Op::Revoke(_), _) => self.held = None,
            (Op::RaiseAlarm(id), _) => self.alarm = Some(*id),
            (Op::Disarm(_), Outcome::Done(_)) => self.alarm = None,
            _ => {}
        }
    }

    fn one_of(&self, rng: &mut SplitMix, fits: fn(&&ListedMember) -> bool) -> Option<u64> {
        let fitting: Vec<_> = self.members.iter().filter(fits).collect();
        fitting.get(rng.below(fitting.len() as u64) as usize).map(|member| member.id)
    }
}
