//! Simulates a correct store with concurrent clients. Requests take effect, fail or are delayed at random.

use std::collections::BTreeMap;

use quorate_check::history::{Condition, Consistency, Guard, Item, ListVia, Op, Operation, Outcome, Recorder};
use quorate_check::revision_order::LogWrite;

use super::support::Random;

#[derive(Clone, Copy)]
pub struct Options {
    pub clients: usize,
    pub keys: usize,
    pub operations: usize,
    /// The share of writes that have an unknown outcome or are not applied.
    pub failed_percent: usize,
    /// The share of reads that are stale.
    pub stale_percent: usize,
    pub lists: bool,
    /// The share of writes that have a condition.
    pub conditional_percent: usize,
}

/// The model: an etcd-like store.
#[derive(Clone, Default)]
pub struct SequentialKv {
    pub revision: u64,
    pub items: BTreeMap<String, Item>,
    pub log: Vec<LogWrite>,
    /// Conditions compare the value that the client saw, not its revision.
    pub by_value: bool,
}

impl SequentialKv {
    fn holds(&self, guard: &Guard, item: Option<&Item>) -> bool {
        if self.by_value {
            (guard.value == item.map(|item| item.value.clone())) == guard.condition.is
        } else {
            guard.condition.holds(item.map(|item| item.mod_revision))
        }
    }

    pub fn apply(&mut self, op: &Op) -> Outcome {
        let condition = op.condition();
        if let Op::Put { key, guard: Some(guard), .. } | Op::Delete { key, guard: Some(guard) } = op {
            let item = self.items.get(key);
            if !self.holds(guard, item) {
                return Outcome::Missed { revision: self.revision, mod_revision: item.map(|item| item.mod_revision) };
            }
        }
        match op {
            Op::Put { key, value, .. } => {
                self.revision += 1;
                let old = self.items.get(key);
                let create_revision = old.map_or(Some(self.revision), |item| item.create_revision);
                let version = old.map_or(Some(1), |item| item.version.map(|version| version + 1));
                let key = key.clone();
                let value = value.clone();
                let mod_revision = self.revision;
                let written = Some(value.clone());
                self.log.push(LogWrite { revision: self.revision, key: key.clone(), value: written, condition });
                self.items.insert(key.clone(), Item { key, value, mod_revision, create_revision, version });
                Outcome::Put { revision: self.revision, create_revision, version }
            }
            Op::Delete { key, .. } => {
                let deleted = self.items.remove(key).is_some();
                if deleted {
                    self.revision += 1;
                    self.log.push(LogWrite { revision: self.revision, key: key.clone(), value: None, condition });
                }
                Outcome::Delete { revision: self.revision, deleted }
            }
            Op::Get { key, .. } => Outcome::Get { revision: self.revision, item: self.items.get(key).cloned() },
            Op::List { prefix, .. } => {
                let items = self.items.values().filter(|item| item.key.starts_with(prefix)).cloned().collect();
                Outcome::List { revision: self.revision, items }
            }
        }
    }
}

/// A client is idle, waits for the operation with this index, or has a response in transit.
enum Client {
    Idle,
    Waiting(usize),
    Responded(usize, Outcome),
}

pub struct Run {
    pub history: Vec<Operation>,
    pub log: Vec<LogWrite>,
}

/// Runs random clients. With `lists`, the history ends with a list of the whole store.
pub fn run(seed: u64, options: Options) -> Run {
    let mut random = Random::new(seed);
    let mut store = SequentialKv::default();
    let mut snapshots = vec![SequentialKv::default()];
    let mut recorder = Recorder::new();
    let mut clients: Vec<Client> = (0..options.clients).map(|_| Client::Idle).collect();
    let mut lingering: Vec<Op> = Vec::new();
    let mut serial = 0;
    let mut now = 0;
    while recorder.operations().len() < options.operations || !clients.iter().all(|c| matches!(c, Client::Idle)) {
        now += 1 + random.below(3) as u64;
        if !lingering.is_empty() && random.percent(10) {
            let op = lingering.swap_remove(random.below(lingering.len()));
            store.apply(&op);
        }
        let index = random.below(clients.len());
        clients[index] = match std::mem::replace(&mut clients[index], Client::Idle) {
            Client::Idle if recorder.operations().len() < options.operations => {
                serial += 1;
                let op = draw(&mut random, options, serial, recorder.operations());
                Client::Waiting(recorder.invoke(index as u64, now, op))
            }
            Client::Idle => Client::Idle,
            Client::Waiting(operation) => {
                let op = recorder.operations()[operation].op.clone();
                if op.is_write() && random.percent(options.failed_percent) {
                    let outcome = if random.percent(50) { Outcome::NotApplied } else { Outcome::Unknown };
                    if outcome == Outcome::Unknown && random.percent(70) {
                        lingering.push(op);
                    }
                    Client::Responded(operation, outcome)
                } else if op.is_stale_read() {
                    Client::Responded(operation, snapshots[random.below(snapshots.len())].clone().apply(&op))
                } else {
                    Client::Responded(operation, store.apply(&op))
                }
            }
            Client::Responded(operation, outcome) => {
                recorder.complete(operation, now, outcome);
                Client::Idle
            }
        };
        if options.stale_percent > 0 && snapshots.last().is_some_and(|last| last.revision < store.revision) {
            snapshots.push(store.clone());
        }
    }
    if options.lists {
        let op = Op::List { prefix: String::new(), consistency: Consistency::Linearizable, via: ListVia::Pages(None) };
        let outcome = store.apply(&op);
        let operation = recorder.invoke(options.clients as u64, now, op);
        recorder.complete(operation, now, outcome);
    }
    Run { history: recorder.finish(), log: store.log }
}

fn draw(random: &mut Random, options: Options, serial: u64, history: &[Operation]) -> Op {
    let key = format!("k{}", random.below(options.keys));
    let stale = random.percent(options.stale_percent);
    let consistency = if stale { Consistency::Stale } else { Consistency::Linearizable };
    match random.below(10) {
        0..4 => {
            let guard = draw_guard(random, options, &key, history);
            Op::Put { key, value: format!("v{serial}"), guard }
        }
        4 | 5 => {
            let guard = draw_guard(random, options, &key, history);
            Op::Delete { key, guard }
        }
        6 if options.lists => Op::List { prefix: "k".to_owned(), consistency, via: ListVia::Pages(None) },
        _ => Op::Get { key, consistency, revalidates: false },
    }
}

/// A condition on a state that some client saw recently, or on the key's absence.
fn draw_guard(random: &mut Random, options: Options, key: &str, history: &[Operation]) -> Option<Guard> {
    if !random.percent(options.conditional_percent) {
        return None;
    }
    let lately = history.iter().rev().take(3 * options.clients);
    let seen = lately.filter_map(|operation| match (&operation.op, &operation.outcome) {
        (Op::Put { key: put, value, .. }, Outcome::Put { revision, .. }) if put == key => {
            Some((value.clone(), *revision))
        }
        _ => {
            let item = operation.outcome.items().iter().find(|item| item.key == key)?;
            Some((item.value.clone(), item.mod_revision))
        }
    });
    let seen: Vec<_> = seen.collect();
    let seen = if seen.is_empty() || random.percent(20) { None } else { Some(seen[random.below(seen.len())].clone()) };
    let (value, mod_revision) = seen.unzip();
    Some(Guard { value, condition: Condition { mod_revision, is: random.percent(75) } })
}
