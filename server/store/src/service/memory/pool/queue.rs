//! A queue in which connections take turns. The waiters of one connection are in FIFO order.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::Waker;

use super::AccountState;

#[derive(Debug, Default)]
pub(super) struct FairQueue {
    /// The connections that have waiters, by their turns.
    turns: BTreeMap<u64, ConnectionQueue>,
    /// The turn of each of them, by the id of its account.
    turn_of: BTreeMap<u64, u64>,
    last_turn: u64,
    len: usize,
    /// Whether a waiter is saving up memory, so that no later reservation may overtake it.
    pub(super) is_blocked: bool,
}

#[derive(Debug)]
struct ConnectionQueue {
    account: Arc<AccountState>,
    /// By ticket. Never empty.
    waiters: BTreeMap<u64, Waiter>,
}

#[derive(Debug)]
pub(super) struct Waiter {
    /// It takes as much of this range as the other kinds leave.
    pub(super) bytes: RangeInclusive<usize>,
    pub(super) waker: Waker,
}

/// The first waiter of a connection.
pub(super) struct QueueHead<'a> {
    pub(super) turn: u64,
    pub(super) ticket: u64,
    pub(super) account: &'a Arc<AccountState>,
    pub(super) bytes: &'a RangeInclusive<usize>,
}

impl FairQueue {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn has_waiter_of(&self, account: &AccountState) -> bool {
        self.turn_of.contains_key(&account.id)
    }

    /// Tickets must increase.
    pub(super) fn push(&mut self, account: &Arc<AccountState>, ticket: u64, waiter: Waiter) {
        let turn = *self.turn_of.entry(account.id).or_insert_with(|| {
            self.last_turn += 1;
            self.last_turn
        });
        let new = || ConnectionQueue { account: account.clone(), waiters: BTreeMap::new() };
        self.turns.entry(turn).or_insert_with(new).waiters.insert(ticket, waiter);
        self.len += 1;
    }

    /// `None` if the waiter has left the queue.
    pub(super) fn get_mut(&mut self, account: &AccountState, ticket: u64) -> Option<&mut Waiter> {
        self.turns.get_mut(self.turn_of.get(&account.id)?)?.waiters.get_mut(&ticket)
    }

    pub(super) fn remove(&mut self, account: &AccountState, ticket: u64) -> Option<Waiter> {
        let turn = *self.turn_of.get(&account.id)?;
        let waiters = &mut self.turns.get_mut(&turn)?.waiters;
        let waiter = waiters.remove(&ticket)?;
        self.len -= 1;
        if waiters.is_empty() {
            self.turns.remove(&turn);
            self.turn_of.remove(&account.id);
        }
        Some(waiter)
    }

    /// The first waiter of the connection whose turn follows `turn`. Turns start at 1.
    pub(super) fn head_after(&self, turn: u64) -> Option<QueueHead<'_>> {
        let (turn, queue) = self.turns.range((Excluded(turn), Unbounded)).next()?;
        let (ticket, first) = queue.waiters.first_key_value().expect("an empty queue is removed");
        Some(QueueHead { turn: *turn, ticket: *ticket, account: &queue.account, bytes: &first.bytes })
    }

    /// Removes the first waiter of this turn. Its connection goes to the back of the queue.
    pub(super) fn pop(&mut self, turn: u64) -> Waiter {
        let mut queue = self.turns.remove(&turn).expect("the turn is that of a head");
        let (_, waiter) = queue.waiters.pop_first().expect("an empty queue is removed");
        self.len -= 1;
        if queue.waiters.is_empty() {
            self.turn_of.remove(&queue.account.id);
        } else {
            self.last_turn += 1;
            self.turn_of.insert(queue.account.id, self.last_turn);
            self.turns.insert(self.last_turn, queue);
        }
        waiter
    }
}
