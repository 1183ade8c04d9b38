//! Helpers that build histories. Times are `(invoked, completed)` in nanoseconds.

use quorate_check::history::{Condition, Consistency, Guard, Item, ListVia, Op, Operation, Outcome};
use quorate_check::random::SplitMix;
use quorate_check::revision_order::LogWrite;

pub type Times = (u64, u64);

fn operation(client: u64, times: Times, op: Op, outcome: Outcome) -> Operation {
    Operation { client, invoke_ns: times.0, complete_ns: Some(times.1), op, outcome }
}

fn op_put(key: &str, value: &str) -> Op {
    Op::Put { key: key.into(), value: value.into(), guard: None }
}

pub fn put(client: u64, times: Times, key: &str, value: &str, revision: u64) -> Operation {
    let outcome = Outcome::Put { revision, create_revision: None, version: None };
    operation(client, times, op_put(key, value), outcome)
}

pub fn put_version(client: u64, times: Times, key: &str, value: &str, numbers: (u64, u64, u64)) -> Operation {
    let (revision, create_revision, version) = numbers;
    let outcome = Outcome::Put { revision, create_revision: Some(create_revision), version: Some(version) };
    operation(client, times, op_put(key, value), outcome)
}

pub fn put_unknown(client: u64, times: Times, key: &str, value: &str) -> Operation {
    operation(client, times, op_put(key, value), Outcome::Unknown)
}

pub fn put_not_applied(client: u64, times: Times, key: &str, value: &str) -> Operation {
    operation(client, times, op_put(key, value), Outcome::NotApplied)
}

pub fn delete(client: u64, times: Times, key: &str, revision: u64) -> Operation {
    operation(client, times, Op::Delete { key: key.into(), guard: None }, Outcome::Delete { revision, deleted: true })
}

pub fn delete_nothing(client: u64, times: Times, key: &str, revision: u64) -> Operation {
    operation(client, times, Op::Delete { key: key.into(), guard: None }, Outcome::Delete { revision, deleted: false })
}

pub fn delete_failed(client: u64, times: Times, key: &str, outcome: Outcome) -> Operation {
    operation(client, times, Op::Delete { key: key.into(), guard: None }, outcome)
}

/// The write, if the key is still as the client saw it: (value, mod_revision), or missing.
pub fn only_if(seen: Option<(&str, u64)>, write: Operation) -> Operation {
    guarded(seen, true, write)
}

/// The write, if the key is in any other state.
pub fn unless(seen: Option<(&str, u64)>, write: Operation) -> Operation {
    guarded(seen, false, write)
}

fn guarded(seen: Option<(&str, u64)>, is: bool, mut write: Operation) -> Operation {
    let (value, mod_revision) = seen.map(|(value, revision)| (value.to_owned(), revision)).unzip();
    if let Op::Put { guard, .. } | Op::Delete { guard, .. } = &mut write.op {
        *guard = Some(Guard { condition: Condition { mod_revision, is }, value });
    }
    write
}

/// The write with a failed condition: the key was last put at `mod_revision`.
pub fn missed(mut write: Operation, mod_revision: Option<u64>, revision: u64) -> Operation {
    write.outcome = Outcome::Missed { revision, mod_revision };
    write
}

/// `item`: (value, mod_revision).
pub fn get(client: u64, times: Times, key: &str, item: Option<(&str, u64)>, revision: u64) -> Operation {
    let item = item.map(|(value, mod_revision)| Item::new(key, value, mod_revision));
    let op = Op::Get { key: key.into(), consistency: Consistency::Linearizable, revalidates: false };
    operation(client, times, op, Outcome::Get { revision, item })
}

pub fn stale(mut read: Operation) -> Operation {
    if let Op::Get { consistency, .. } | Op::List { consistency, .. } = &mut read.op {
        *consistency = Consistency::Stale;
    }
    read
}

pub fn linearizable(mut read: Operation) -> Operation {
    if let Op::Get { consistency, .. } | Op::List { consistency, .. } = &mut read.op {
        *consistency = Consistency::Linearizable;
    }
    read
}

/// `items`: (key, value, mod_revision).
pub fn list(client: u64, times: Times, prefix: &str, items: &[(&str, &str, u64)], revision: u64) -> Operation {
    let items = items.iter().map(|(key, value, mod_revision)| Item::new(*key, *value, *mod_revision)).collect();
    let op = Op::List { prefix: prefix.into(), consistency: Consistency::Linearizable, via: ListVia::Pages(None) };
    operation(client, times, op, Outcome::List { revision, items })
}

/// A log from revision 1 on: (key, value or delete).
pub fn log(writes: &[(&str, Option<&str>)]) -> Vec<LogWrite> {
    let writes = (1..).zip(writes);
    writes
        .map(|(revision, (key, value))| LogWrite {
            revision,
            key: (*key).into(),
            value: value.map(Into::into),
            condition: None,
        })
        .collect()
}

/// Random choices.
pub struct Random(SplitMix);

impl Random {
    pub fn new(seed: u64) -> Self {
        Self(SplitMix::new(seed))
    }

    /// A seed for an independent stream.
    pub fn seed(&mut self) -> u64 {
        self.0.next()
    }

    pub fn below(&mut self, bound: usize) -> usize {
        self.0.below(bound as u64) as usize
    }

    pub fn percent(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }
}
