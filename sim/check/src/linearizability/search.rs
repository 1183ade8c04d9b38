//! The search for a linearization of one register.

use std::collections::{BTreeMap, BTreeSet};

/// What a register holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RegisterValue(pub u32);

impl RegisterValue {
    /// The key does not exist.
    pub(super) const MISSING: Self = Self(0);
    /// Any value that no read returns and no condition names.
    pub(super) const UNOBSERVED: Self = Self(1);
    /// The id of the first observed value.
    pub(super) const FIRST_OBSERVED: u32 = 2;
}

/// A test of the register's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Predicate {
    pub state: RegisterValue,
    /// Whether the register is in `state` (`true`), or in any other state (`false`).
    pub is: bool,
}

impl Predicate {
    pub(super) fn passes(self, state: RegisterValue) -> bool {
        (state == self.state) == self.is
    }
}

/// The effect of a call on the register. A write with a `guard` takes effect only in a state that passes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RegisterOp {
    Put {
        state: RegisterValue,
        guard: Option<Predicate>,
    },
    /// `found` is whether the key existed, if the client knows.
    Delete {
        found: Option<bool>,
        guard: Option<Predicate>,
    },
    Read(Predicate),
}

impl RegisterOp {
    /// The state after the operation, if the operation is possible in `state`.
    fn apply(self, state: RegisterValue) -> Option<RegisterValue> {
        if self.test().is_some_and(|test| !test.passes(state)) {
            return None;
        }
        match self {
            Self::Put { state, .. } => Some(state),
            Self::Delete { found, .. } => {
                found.is_none_or(|found| found == (state != RegisterValue::MISSING)).then_some(RegisterValue::MISSING)
            }
            Self::Read(_) => Some(state),
        }
    }

    /// The states in which the operation is possible, given its condition or the value that it read.
    pub(super) fn test(self) -> Option<Predicate> {
        match self {
            Self::Put { guard, .. } | Self::Delete { guard, .. } => guard,
            Self::Read(test) => Some(test),
        }
    }

    /// The value that was read, if this is a read of one definite value.
    fn read_value(self) -> Option<RegisterValue> {
        match self {
            Self::Read(Predicate { state, is: true }) => Some(state),
            _ => None,
        }
    }
}

/// One operation on the register.
#[derive(Clone, Copy, Debug)]
pub(super) struct RegisterCall {
    /// The index in the history.
    pub operation: usize,
    pub invoke_ns: u64,
    /// If `None`, the call may be ordered anywhere after its invocation, or nowhere.
    pub complete_ns: Option<u64>,
    pub action: RegisterOp,
}

pub(super) enum SearchResult {
    /// There is a linearization.
    Linearized,
    /// There is no linearization.
    NoOrder(DeadEnd),
    /// The step budget ran out.
    BudgetSpent,
}

/// The end of the longest order that was found.
#[derive(Debug, Default)]
pub(super) struct DeadEnd {
    /// How many calls are ordered.
    pub ordered: usize,
    /// The last ordered write.
    pub last_write: Option<usize>,
    /// The call that must come next, but cannot.
    pub blocked: usize,
    /// A read of the last write that must precede the next write, but cannot be ordered yet.
    pub reader: Option<usize>,
    /// The calls in flight at that point.
    pub pending: Vec<usize>,
}

/// One call of the order under construction.
struct SearchFrame {
    call: usize,
    /// The state before the call.
    before: RegisterValue,
    /// Whether no alternative to this call needs to be tried.
    is_forced: bool,
}

/// A position in the event list: 0 is the head, and 1 + n is event n.
type EventIndex = usize;

/// A doubly linked list of the events (invocations and completions) of the calls that are not ordered yet.
pub(super) struct Search<'a> {
    calls: &'a [RegisterCall],
    /// The call of an event, and whether the event is its completion.
    events: Vec<(usize, bool)>,
    next: Vec<EventIndex>,
    previous: Vec<EventIndex>,
    /// Call → (its invocation, its completion).
    positions: Vec<(EventIndex, Option<EventIndex>)>,
    /// Value → reads of it that are not ordered yet.
    unread: BTreeMap<RegisterValue, usize>,
    /// One bit per call.
    ordered: Vec<u64>,
    /// Completions left in the list.
    required: usize,
}

impl<'a> Search<'a> {
    /// A search over calls sorted by invocation.
    pub(super) fn new(calls: &'a [RegisterCall]) -> Self {
        let mut events = Vec::with_capacity(2 * calls.len());
        for (index, call) in calls.iter().enumerate() {
            // Within one nanosecond invocations sort first, so calls that only touch are concurrent.
            events.push((call.invoke_ns, false, index));
            events.extend(call.complete_ns.map(|complete_ns| (complete_ns, true, index)));
        }
        events.sort_unstable();
        let mut positions = vec![(0, None); calls.len()];
        for (event, (_, completes, call)) in events.iter().enumerate() {
            if *completes {
                positions[*call].1 = Some(event + 1);
            } else {
                positions[*call].0 = event + 1;
            }
        }
        let length = events.len();
        let mut unread = BTreeMap::new();
        for call in calls {
            if let Some(value) = call.action.read_value() {
                *unread.entry(value).or_default() += 1;
            }
        }
        Self {
            calls,
            events: events.into_iter().map(|(_, completes, call)| (call, completes)).collect(),
            // The list is circular: the head follows the last event.
            next: (1..=length).chain([0]).collect(),
            previous: [length].into_iter().chain(0..length).collect(),
            required: positions.iter().filter(|(_, completion)| completion.is_some()).count(),
            positions,
            unread,
            ordered: vec![0; calls.len().div_ceil(64)],
        }
    }

    pub(super) fn run(mut self, steps_max: u64) -> SearchResult {
        let mut seen: BTreeSet<(Vec<u64>, RegisterValue)> = BTreeSet::new();
        let mut stack: Vec<SearchFrame> = Vec::new();
        let mut state = RegisterValue::MISSING;
        let mut position = self.next[0];
        let mut furthest: Option<DeadEnd> = None;
        let mut steps = 0;
        while self.required > 0 {
            if steps == steps_max {
                return SearchResult::BudgetSpent;
            }
            steps += 1;
            if position == self.next[0]
                && let Some(call) = self.next_read_only(state)
            {
                // A call that changes nothing is ordered as early as possible, without trying alternatives.
                stack.push(SearchFrame { call, before: state, is_forced: true });
                self.lift(call);
                position = self.next[0];
                continue;
            }
            let (call, completes) = self.events[position - 1];
            if !completes {
                if let Some(after) = self.try_order(call, state) {
                    self.lift(call);
                    if seen.insert((self.ordered.clone(), after)) {
                        stack.push(SearchFrame { call, before: state, is_forced: false });
                        state = after;
                        position = self.next[0];
                        continue;
                    }
                    self.unlift(call);
                }
                position = self.next[position];
                continue;
            }
            // `call` completed, so nothing that comes later in the list can be ordered before it.
            if furthest.as_ref().is_none_or(|furthest| stack.len() > furthest.ordered) {
                furthest = Some(self.dead_end(&stack, state, position));
            }
            loop {
                let Some(last) = stack.pop() else { return SearchResult::NoOrder(furthest.unwrap_or_default()) };
                self.unlift(last.call);
                state = last.before;
                position = self.next[self.positions[last.call].0];
                if !last.is_forced {
                    break;
                }
            }
        }
        SearchResult::Linearized
    }

    /// A completed call that may come next and does not change the state.
    fn next_read_only(&self, state: RegisterValue) -> Option<usize> {
        let is_read_only = |call: &usize| {
            let RegisterCall { complete_ns, action, .. } = self.calls[*call];
            complete_ns.is_some() && !matches!(action, RegisterOp::Put { .. }) && action.apply(state) == Some(state)
        };
        self.pending().find(is_read_only)
    }

    /// The state after `call`, if the call may come next and is worth trying.
    ///
    /// - An unknown write that changes nothing need not be ordered.
    /// - A value must not be overwritten before all its reads are ordered, since it is put only once.
    /// - Among equivalent calls, the one that completes first is ordered first: any other valid order can be
    ///   transformed into this one. Without this rule the search doubles with each unknown write.
    fn try_order(&self, call: usize, state: RegisterValue) -> Option<RegisterValue> {
        let RegisterCall { complete_ns, action, .. } = self.calls[call];
        let after = action.apply(state)?;
        let optional = complete_ns.is_none();
        let unread =
            state.0 >= RegisterValue::FIRST_OBSERVED && self.unread.get(&state).is_some_and(|unread| *unread > 0);
        if after == state && optional || after != state && unread {
            return None;
        }
        let urgency = |call: usize| (self.calls[call].complete_ns.unwrap_or(u64::MAX), call);
        let mut pending = self.pending();
        let dominated = pending.any(|other| self.calls[other].action == action && urgency(other) < urgency(call));
        (!dominated).then_some(after)
    }

    /// The calls that may come next: those invoked before the first remaining completion.
    fn pending(&self) -> impl Iterator<Item = usize> {
        let positions = std::iter::successors(Some(self.next[0]), |position| Some(self.next[*position]));
        positions
            .map_while(|position| self.events.get(position.wrapping_sub(1)))
            .map_while(|(call, completes)| (!completes).then_some(*call))
    }

    /// The end of the order `stack`, which the completion at `end` blocks.
    fn dead_end(&self, stack: &[SearchFrame], state: RegisterValue, end: EventIndex) -> DeadEnd {
        let reads = |call: &usize| {
            self.calls[*call].action.read_value() == Some(state) && self.ordered[call / 64] & (1 << (call % 64)) == 0
        };
        let writes = |frame: &&SearchFrame| !matches!(self.calls[frame.call].action, RegisterOp::Read(_));
        DeadEnd {
            ordered: stack.len(),
            last_write: stack.iter().rfind(writes).map(|frame| frame.call),
            blocked: self.events[end - 1].0,
            reader: (0..self.calls.len()).find(reads).filter(|_| state.0 >= RegisterValue::FIRST_OBSERVED),
            pending: self.pending().collect(),
        }
    }

    /// Removes an ordered call from the list.
    fn lift(&mut self, call: usize) {
        let (invocation, completion) = self.positions[call];
        for position in [Some(invocation), completion].into_iter().flatten() {
            let previous = self.previous[position];
            let next = self.next[position];
            self.next[previous] = next;
            self.previous[next] = previous;
        }
        self.required -= usize::from(completion.is_some());
        self.ordered[call / 64] |= 1 << (call % 64);
        if let Some(value) = self.calls[call].action.read_value() {
            *self.unread.entry(value).or_default() -= 1;
        }
    }

    /// Reinserts the call that was lifted last.
    fn unlift(&mut self, call: usize) {
        let (invocation, completion) = self.positions[call];
        for position in [completion, Some(invocation)].into_iter().flatten() {
            let previous = self.previous[position];
            let next = self.next[position];
            self.next[previous] = position;
            self.previous[next] = position;
        }
        self.required += usize::from(completion.is_some());
        self.ordered[call / 64] &= !(1 << (call % 64));
        if let Some(value) = self.calls[call].action.read_value() {
            *self.unread.entry(value).or_default() += 1;
        }
    }
}
