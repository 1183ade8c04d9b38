//! What each node was doing at any time, from the events of a run.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::wire::NamesById;
use crate::monitor::PROGRESS_INDEXES;
use crate::trace::Recorded;

/// The state of a machine's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProcessState {
    /// There is no process.
    Down,
    /// There is no process, because the power is off.
    Unpowered,
    /// The process has started and does not serve yet.
    Booting,
    /// The process serves.
    Up,
    /// The node has exited on its own, or failed to start.
    Exited,
}

impl ProcessState {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Unpowered => "unpowered",
            Self::Booting => "booting",
            Self::Up => "up",
            Self::Exited => "over",
        }
    }
}

/// A time span with a constant state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TimeSpan<T> {
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) what: T,
}

/// What a node reported about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RaftSample {
    pub(super) at: u64,
    /// Empty if its process has ended.
    pub(super) role: String,
    pub(super) term: u64,
    /// The node that it considers the leader, by number; 0 if none.
    pub(super) leader: u32,
    /// Committed, applied, last in the log, snapshot, purged.
    pub(super) indexes: [Option<u64>; PROGRESS_INDEXES],
}

/// The lane of a node, or of a remote client.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeLane {
    pub(super) name: String,
    pub(super) states: Vec<TimeSpan<ProcessState>>,
    /// The times at which its process was paused.
    pub(super) pauses: Vec<TimeSpan<()>>,
    /// In time order; each is valid until the next.
    pub(super) progress: Vec<RaftSample>,
}

impl NodeLane {
    /// The node's last report before a time, if its process was running then.
    pub(super) fn progress_at(&self, at: u64) -> Option<&RaftSample> {
        self.progress
            .iter()
            .take_while(|progress| progress.at <= at)
            .last()
            .filter(|progress| !progress.role.is_empty())
    }

    /// Since when the node has had the role and the term that it has at a time.
    pub(super) fn since(&self, at: u64) -> Option<u64> {
        let now = self.progress_at(at)?;
        let before = self.progress.iter().take_while(|progress| progress.at <= at);
        let mut since = now.at;
        for progress in before.collect::<Vec<_>>().into_iter().rev() {
            if (&progress.role, progress.term) != (&now.role, now.term) {
                break;
            }
            since = progress.at;
        }
        Some(since)
    }

    pub(super) fn state_at(&self, at: u64) -> ProcessState {
        let state = self.states.iter().find(|span| span.from <= at && at < span.to);
        state.or(self.states.last()).map_or(ProcessState::Down, |span| span.what)
    }
}

/// The names of nodes by the ids that messages and metrics use. A node that was wiped has several ids.
pub(super) fn names(recorded: &[Recorded]) -> NamesById {
    let progress = recorded.iter().filter(|event| event.kind == "raft progress");
    progress.map(|event| (event.numbers[1], format!("n{}", event.node))).collect()
}

/// The lanes of the machines with these names, from machine 1.
pub(super) fn lanes(recorded: &[Recorded], machines: Vec<String>, end: u64) -> Vec<NodeLane> {
    let numbers: BTreeMap<u64, u32> = recorded
        .iter()
        .filter(|event| event.kind == "raft progress")
        .map(|event| (event.numbers[1], event.node))
        .collect();
    let events_of = |node: u32| recorded.iter().filter(move |event| event.node == node);
    (1..).zip(machines).map(|(node, name)| NodeLane { name, ..lane(events_of(node), &numbers, end) }).collect()
}

fn lane<'a>(events: impl Iterator<Item = &'a Recorded>, numbers: &BTreeMap<u64, u32>, end: u64) -> NodeLane {
    let mut lane = NodeLane::default();
    let mut state = (0, ProcessState::Down);
    let mut paused = None;
    for event in events {
        let next = match event.kind {
            "process boot" => ProcessState::Booting,
            "process up" | "remote client up" => ProcessState::Up,
            "process exit" => ProcessState::Exited,
            "process kill" => ProcessState::Down,
            "process unpowered" => ProcessState::Unpowered,
            "process pause" => {
                paused = paused.or(Some(event.at));
                continue;
            }
            "process resume" => {
                let what = ();
                lane.pauses.extend(paused.take().map(|from| TimeSpan { from, to: event.at, what }));
                continue;
            }
            "raft progress" => {
                let progress = progress(event, numbers);
                let same = |last: &RaftSample| RaftSample { at: progress.at, ..last.clone() } == progress;
                if !lane.progress.last().is_some_and(same) {
                    lane.progress.push(progress);
                }
                continue;
            }
            _ => continue,
        };
        if next == state.1 {
            continue;
        }
        if state.0 < event.at {
            lane.states.push(TimeSpan { from: state.0, to: event.at, what: state.1 });
        }
        state = (event.at, next);
        if next != ProcessState::Up && lane.progress.last().is_some_and(|last| !last.role.is_empty()) {
            lane.progress.push(RaftSample { at: event.at, ..RaftSample::default() });
        }
        if matches!(next, ProcessState::Down | ProcessState::Unpowered) {
            lane.pauses.extend(paused.take().map(|from| TimeSpan { from, to: event.at, what: () }));
        }
    }
    lane.states.push(TimeSpan { from: state.0, to: end.max(state.0), what: state.1 });
    lane.pauses.extend(paused.map(|from| TimeSpan { from, to: end, what: () }));
    lane
}

fn progress(event: &Recorded, numbers: &BTreeMap<u64, u32>) -> RaftSample {
    let (words, _) = event.payload.as_chunks::<8>();
    let word = |at: usize| words.get(at).map_or(u64::MAX, |bytes| u64::from_le_bytes(*bytes));
    let indexes = std::array::from_fn(|at| Some(word(at)).filter(|index| *index != u64::MAX));
    let leader = numbers.get(&word(PROGRESS_INDEXES)).copied().unwrap_or(0);
    RaftSample { at: event.at, role: event.subject.clone(), term: event.numbers[0], leader, indexes }
}

/// The time spans in which links were closed: from, to, and whether the bytes were held back rather than lost.
pub(super) fn links(recorded: &[Recorded], end: u64) -> Vec<TimeSpan<(u32, u32, bool)>> {
    let mut open: BTreeMap<(u32, u32), (u64, u64)> = BTreeMap::new();
    let mut spans = Vec::new();
    let span = |(from, to): (u32, u32), (since, how): (u64, u64), until| {
        let what = (from, to, how & 1 == 0);
        TimeSpan { from: since, to: until, what }
    };
    for event in recorded.iter().filter(|event| event.kind == "net link") {
        let [to, how] = event.numbers;
        let from = event.node;
        let link = (from, to as u32);
        spans.extend(open.remove(&link).map(|since| span(link, since, event.at)));
        if how != 0 {
            open.insert(link, (event.at, how));
        }
    }
    spans.extend(open.into_iter().map(|(link, since)| span(link, since, end)));
    spans.sort_by_key(|span| (span.from, span.what));
    spans
}

/// A lane for the page.
pub(super) fn to_json(lane: &NodeLane) -> Value {
    let index = |index: &Option<u64>| index.map_or(json!(-1), |index| json!(index));
    let progress = lane.progress.iter().map(|p| {
        let mut row = vec![json!(p.at), json!(p.role), json!(p.term), json!(p.leader)];
        row.extend(p.indexes.iter().map(index));
        Value::Array(row)
    });
    json!({
        "name": lane.name,
        "states": lane.states.iter().map(|span| json!([span.from, span.to, span.what.name()])).collect::<Vec<_>>(),
        "pauses": lane.pauses.iter().map(|span| json!([span.from, span.to])).collect::<Vec<_>>(),
        "progress": progress.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(at: u64, node: u32, kind: &'static str, numbers: [u64; 2]) -> Recorded {
        Recorded { at, node, kind, subject: String::new(), numbers, payload: Vec::new() }
    }

    fn sample(at: u64, role: &str, term: u64) -> Recorded {
        let words = [3, 2, 5, u64::MAX, u64::MAX, 77];
        let payload = words.iter().flat_map(|word: &u64| word.to_le_bytes()).collect();
        Recorded { subject: role.to_owned(), payload, ..event(at, 1, "raft progress", [term, 77]) }
    }

    #[test]
    fn lane_gives_node_state_at_any_time() {
        let recorded = [
            event(0, 1, "process boot", [0, 0]),
            event(5, 1, "process up", [0, 0]),
            sample(6, "follower", 1),
            sample(7, "follower", 1),
            sample(9, "leader", 2),
            event(12, 1, "process pause", [0, 0]),
            event(20, 1, "process kill", [0, 0]),
            event(30, 1, "process boot", [0, 0]),
        ];
        let lane = &lanes(&recorded, vec!["n1".to_owned()], 100)[0];
        let states: Vec<_> = lane.states.iter().map(|span| (span.from, span.to, span.what)).collect();
        assert_eq!(
            states,
            [
                (0, 5, ProcessState::Booting),
                (5, 20, ProcessState::Up),
                (20, 30, ProcessState::Down),
                (30, 100, ProcessState::Booting)
            ]
        );
        assert_eq!(lane.pauses, [TimeSpan { from: 12, to: 20, what: () }]);
        assert_eq!(lane.progress.len(), 3, "a duplicate sample is dropped, and the end is added");
        let at = |at| lane.progress_at(at).map(|progress| (progress.role.as_str(), progress.term, progress.leader));
        assert_eq!([at(5), at(8), at(19), at(20)], [None, Some(("follower", 1, 1)), Some(("leader", 2, 1)), None]);
        assert_eq!(lane.progress[0].indexes, [Some(3), Some(2), Some(5), None, None]);
        assert_eq!(lane.since(8), Some(6));
        assert_eq!(lane.state_at(25), ProcessState::Down);
        assert_eq!(names(&recorded)[&77], "n1");
    }

    #[test]
    fn links_are_closed_from_one_change_to_the_next() {
        let recorded =
            [event(5, 1, "net link", [2, 1]), event(6, 2, "net link", [1, 2]), event(8, 1, "net link", [2, 0])];
        let spans = links(&recorded, 50);
        let spans: Vec<_> = spans.iter().map(|span| (span.from, span.to, span.what)).collect();
        assert_eq!(spans, [(5, 8, (1, 2, false)), (6, 50, (2, 1, true))]);
    }
}
