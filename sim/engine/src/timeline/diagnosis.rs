//! Describes a violation: the property, the conflicting operations, and each node's role at the time.

use std::collections::BTreeMap;

use quorate_check::history::Violation;
use serde_json::{Value, json};

use super::lanes::{NodeLane, ProcessState};
use super::properties::{PropertyDoc, property};
use super::seconds;
use super::wire::NamesById;
use crate::abbreviate::{collapse_runs, shorten};
use crate::trace::Recorded;

/// A client operation, and the node that it was sent to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OpRecord {
    pub(super) client: u64,
    /// The index in the history.
    pub(super) index: usize,
    pub(super) node: u32,
    pub(super) invoked: u64,
    /// When the client got a response, or gave up.
    pub(super) completed: Option<u64>,
    pub(super) op: String,
    /// `ok`, `unknown`, `not applied`; `open` if the run ended first.
    pub(super) outcome: &'static str,
    pub(super) response: String,
    /// The store's revision in the response, if there is one.
    pub(super) revision: Option<u64>,
}

/// All operations, in the order of invocation; `revisions` has those of their responses, by history index.
pub(super) fn operations(recorded: &[Recorded], revisions: &[Option<u64>]) -> Vec<OpRecord> {
    let mut all: Vec<OpRecord> = Vec::new();
    for event in recorded {
        let [client, index] = [event.numbers[0], event.numbers[1]];
        let outcome = match event.kind {
            "client invoke" => {
                let revision = revisions.get(index as usize).copied().flatten();
                let outcome = "open";
                all.push(OpRecord {
                    client,
                    index: index as usize,
                    node: event.node,
                    invoked: event.at,
                    completed: None,
                    op: event.subject.clone(),
                    outcome,
                    response: String::new(),
                    revision,
                });
                continue;
            }
            "client ok" => "ok",
            "client unknown" => "unknown",
            "client not-applied" => "not applied",
            _ => continue,
        };
        let record = all.iter_mut().rev().find(|record| (record.client, record.index) == (client, index as usize));
        if let Some(record) = record {
            record.completed = Some(event.at);
            record.outcome = outcome;
            record.response = event.subject.clone();
        }
    }
    all
}

/// The minimum time shown around the conflicting operations, in nanoseconds.
const MARGIN: u64 = 20_000_000;

/// The responses of replicas when they applied an entry: index and term → node → command and response.
pub(super) type ReplicaResponses = BTreeMap<(u64, u64), BTreeMap<u32, String>>;

/// The response of every node's state machine to every entry; if a node applied it several times, the last one.
pub(super) fn applied(recorded: &[Recorded]) -> ReplicaResponses {
    let mut applied = ReplicaResponses::new();
    for event in recorded.iter().filter(|event| event.kind == "raft apply") {
        let [term, index] = event.numbers;
        applied.entry((index, term)).or_default().insert(event.node, shorten(&collapse_runs(&event.subject), 300));
    }
    applied
}

/// The data of a run that a diagnosis needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct RunData<'a> {
    pub(super) operations: &'a [OpRecord],
    pub(super) lanes: &'a [NodeLane],
    pub(super) applied: &'a ReplicaResponses,
    pub(super) names: &'a NamesById,
}

/// A line of the narrative, the operations that it mentions, and its time, if it has one.
type NarrativeLine = (String, Vec<usize>, Option<u64>);

/// A violation, described for a reader.
#[derive(Clone, Debug)]
pub(super) struct RunDiagnosis {
    pub(super) property: PropertyDoc,
    /// The oracle's explanation, with node names and seconds.
    pub(super) explanation: String,
    /// When the violation was reported.
    found: u64,
    /// The time range that explains the violation.
    pub(super) focus: [u64; 2],
    /// The conflicting operations.
    pub(super) operations: Vec<usize>,
    pub(super) narrative: Vec<NarrativeLine>,
    /// When an oracle observed which node.
    moments: Vec<(u32, u64)>,
    /// A time, and each node's state at that time.
    pub(super) nodes: (u64, Vec<(String, String)>),
}

/// Describes a violation that was reported at `found`.
pub(super) fn diagnose(violation: &Violation, found: u64, run: &RunData<'_>) -> RunDiagnosis {
    let marked: Vec<&OpRecord> =
        run.operations.iter().filter(|record| violation.operations.contains(&record.index)).collect();
    let (explanation, mut moments) = readable(&violation.explanation, run.names);
    moments.sort_unstable_by_key(|(_, at)| *at);
    let from = marked.iter().map(|record| record.invoked).chain(moments.iter().map(|(_, at)| *at)).min();
    let to = marked.iter().map(|record| record.completed.unwrap_or(record.invoked));
    let to = to.chain(moments.iter().map(|(_, at)| *at)).max();
    let from = from.unwrap_or(found);
    let to = to.unwrap_or(found);
    let margin = MARGIN.max((to - from) / 6);
    let mut narrative = describe_conflict(&marked, run.lanes);
    narrative.extend(moments.iter().map(|(node, at)| (moment(*node, *at, run.lanes), vec![], Some(*at))));
    narrative.extend(divergence(run));
    let nodes_at = marked.last().map_or(to, |last| last.completed.unwrap_or(last.invoked));
    RunDiagnosis {
        property: property(violation.property),
        explanation: collapse_runs(&explanation),
        found,
        focus: [from.saturating_sub(margin), to + margin],
        operations: violation.operations.clone(),
        narrative,
        moments,
        nodes: (nodes_at, nodes(nodes_at, run.lanes)),
    }
}

impl RunDiagnosis {
    /// For the page.
    pub(super) fn to_json(&self) -> Value {
        let Self { property, explanation, found, focus, operations, narrative, moments, nodes } = self;
        json!({
            "property": property.name,
            "demands": property.demands,
            "broken": property.broken,
            "source": property.source,
            "explanation": explanation,
            "found": found,
            "focus": focus,
            "operations": operations,
            "story": narrative,
            "moments": moments,
            "nodes": { "at": nodes.0, "rows": nodes.1 },
        })
    }
}

/// Describes the marked operations in sentences, and the contradiction between them.
fn describe_conflict(marked: &[&OpRecord], lanes: &[NodeLane]) -> Vec<NarrativeLine> {
    let mut narrative: Vec<_> =
        marked.iter().map(|record| (sentence(record, lanes), vec![record.index], None)).collect();
    for (at, first) in marked.iter().enumerate() {
        for second in &marked[at + 1..] {
            narrative.extend(contradiction(first, second).map(|text| (text, vec![first.index, second.index], None)));
        }
    }
    narrative
}

/// A sentence on a moment at which an oracle observed a node.
fn moment(node: u32, at: u64, lanes: &[NodeLane]) -> String {
    let who = role_sentence(node, at, lanes);
    format!("At {} an oracle checked the state of n{node} (framed in red).{who}", seconds(at))
}

/// The first entry that replicas applied differently, and the operation that it came from.
fn divergence(run: &RunData<'_>) -> Vec<NarrativeLine> {
    let differs = |(_, nodes): &(&(u64, u64), &BTreeMap<u32, String>)| {
        nodes.values().next().is_some_and(|first| nodes.values().any(|other| other != first))
    };
    let Some(((index, term), nodes)) = run.applied.iter().find(differs) else { return Vec::new() };
    let mut by_response: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (node, response) in nodes {
        by_response.entry(response).or_default().push(format!("n{node}"));
    }
    let responses: Vec<String> =
        by_response.into_iter().map(|(response, nodes)| format!("{}: {response}", nodes.join(", "))).collect();
    let record = run.operations.iter().find(|record| {
        nodes.values().any(|response| response.starts_with(&format!("{} →", collapse_runs(&record.op))))
    });
    let (by, record) = match record {
        Some(record) => (format!(" It is #{}, which client {} sent.", record.index, record.client), vec![record.index]),
        None => (String::new(), vec![]),
    };
    let text =
        format!("The first entry that replicas applied differently is {term}.{index}. {}.{by}", responses.join("; "));
    vec![(text, record, None)]
}

fn sentence(record: &OpRecord, lanes: &[NodeLane]) -> String {
    let OpRecord { client, index, node, invoked, completed, op, response, outcome, .. } = record;
    let op = shorten(&collapse_runs(op), 80);
    let response = match (*outcome, completed) {
        ("ok", Some(at)) => format!("response at {}: {}", seconds(*at), shorten(&collapse_runs(response), 200)),
        ("not applied", Some(at)) => format!("“not applied” at {}", seconds(*at)),
        ("unknown", Some(at)) => format!("gave up at {}: it may take effect at any time, or never", seconds(*at)),
        _ => "no response".to_owned(),
    };
    let at = completed.unwrap_or(*invoked);
    let who = role_sentence(*node, at, lanes) + &lag_sentence(*node, at, lanes);
    format!("#{index}: at {} client {client} sent “{op}” to n{node}; {response}.{who}", seconds(*invoked))
}

/// The node's own view of its role, and the real leader as far as the other nodes reported it.
fn role_sentence(node: u32, at: u64, lanes: &[NodeLane]) -> String {
    let Some(own) = lanes.get(node as usize - 1).and_then(|lane| lane.progress_at(at)) else { return String::new() };
    if own.term == 0 {
        return format!(" n{node} was then in no cluster yet.");
    }
    let role = format!(" n{node} was then {} of term {}", own.role, own.term);
    let others = (1..).zip(lanes).filter(|(number, _)| *number != node);
    let leads = others.filter_map(|(number, lane)| {
        let progress = lane.progress_at(at).filter(|progress| progress.role == "leader")?;
        Some((progress.term, number, lane.since(at)?))
    });
    match leads.max() {
        Some((term, number, since)) if own.role == "leader" || term > own.term => {
            let newer = if term > own.term { ", a newer one" } else { "" };
            format!("{role}, while n{number} had been leader of term {term}{newer}, since {}.", seconds(since))
        }
        Some((term, number, _)) => format!("{role}; n{number} led term {term}."),
        None => format!("{role}."),
    }
}

/// A sentence if another node had applied more than this one, then or before.
fn lag_sentence(node: u32, at: u64, lanes: &[NodeLane]) -> String {
    let own = lanes.get(node as usize - 1).and_then(|lane| lane.progress_at(at)).and_then(|now| now.indexes[1]);
    let most = |lane: &NodeLane| {
        let until = lane.progress.iter().take_while(|progress| progress.at <= at);
        until.filter_map(|progress| progress.indexes[1]).max()
    };
    let others = (1..).zip(lanes).filter(|(number, _)| *number != node);
    let most = others.filter_map(|(number, lane): (u32, _)| Some((most(lane)?, number))).max();
    match (own, most) {
        (Some(own), Some((most, other))) if own < most => {
            format!(" It had applied entry {own}, but n{other} had applied entry {most} before.")
        }
        _ => String::new(),
    }
}

/// A sentence if an operation that began after another had ended saw an older state than that one.
fn contradiction(first: &OpRecord, second: &OpRecord) -> Option<String> {
    let ended = first.completed.filter(|ended| *ended < second.invoked && first.outcome == "ok")?;
    let old = first.revision?;
    let new = second.revision?;
    let gap = (second.invoked - ended) as f64 / 1e6;
    let a = first.index;
    let b = second.index;
    (new < old).then(|| {
        format!(
            "#{a} completed at revision {old}, {gap:.3} ms before #{b} started. Yet #{b} \
             completed at revision {new}, as if #{a} had not happened."
        )
    })
}

/// The role and indexes of every node at a time.
fn nodes(at: u64, lanes: &[NodeLane]) -> Vec<(String, String)> {
    let rows = lanes.iter().map(|lane| {
        let text = match (lane.state_at(at), lane.progress_at(at)) {
            (ProcessState::Up | ProcessState::Booting, Some(p)) if p.term == 0 => "in no cluster yet".to_owned(),
            (ProcessState::Up | ProcessState::Booting, Some(p)) => {
                let [commit, applied, ..] = p.indexes.map(|index| index.map_or("none".to_owned(), |i| i.to_string()));
                format!("{} of term {}, commit {commit}, applied {applied}", p.role, p.term)
            }
            (state, _) => state.name().to_owned(),
        };
        (lane.name.clone(), text)
    });
    rows.collect()
}

/// The characters that may follow a word of an explanation.
const PUNCTUATION: [char; 5] = [',', ')', ';', ':', '.'];

/// The explanation with `node 0000000000000003 at 4123456789 ns` written as `n3 at 4.123456789 s`, and those moments.
/// Also with names instead of Raft's ids, and seconds instead of nanoseconds.
fn readable(explanation: &str, names: &NamesById) -> (String, Vec<(u32, u64)>) {
    let words: Vec<&str> = explanation.split(' ').collect();
    let mut text: Vec<String> = Vec::new();
    let mut moments: Vec<_> = Vec::new();
    let mut at = 0;
    while let Some(word) = words.get(at) {
        let number = |ahead: usize| words.get(at + ahead)?.trim_end_matches(PUNCTUATION).parse::<u64>().ok();
        let is =
            |ahead: usize, what: &str| words.get(at + ahead).is_some_and(|word| word.trim_start_matches('(') == what);
        let is_ns = |ahead: usize| words.get(at + ahead).is_some_and(|word| word.trim_end_matches(PUNCTUATION) == "ns");
        let node = || u32::from_str_radix(words.get(at + 1)?, 16).ok();
        if is(0, "node")
            && is(2, "at")
            && is_ns(4)
            && let (Some(node), Some(time)) = (node(), number(3))
        {
            moments.push((node, time));
            text.push(word.replace("node", &format!("n{node}")));
            at += 2;
        } else if is_ns(1)
            && let Some(time) = number(0)
        {
            text.push(format!("{}.{:09}", time / 1_000_000_000, time % 1_000_000_000));
            text.push(words[at + 1].replace("ns", "s"));
            at += 2;
        } else {
            text.push(named(word, names));
            at += 1;
        }
    }
    (text.join(" "), moments)
}

/// Replaces a word that is a node's id by the node's name.
fn named(word: &str, names: &NamesById) -> String {
    let id = word.trim_matches(['(', ')', ',', ';']);
    let name = u64::from_str_radix(id, 16).ok().filter(|_| id.len() == 16).and_then(|id| names.get(&id));
    name.map_or_else(|| word.to_owned(), |name| word.replace(id, name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timeline::lanes::RaftSample;

    fn op_record(index: usize, node: u32, (invoked, completed): (u64, u64), revision: u64) -> OpRecord {
        let response = format!("v at revision {revision}");
        OpRecord {
            client: 1,
            index,
            node,
            invoked,
            completed: Some(completed),
            op: "get k".to_owned(),
            outcome: "ok",
            response,
            revision: Some(revision),
        }
    }

    fn leads(at: u64, term: u64) -> NodeLane {
        let progress = RaftSample { at, role: "leader".to_owned(), term, ..RaftSample::default() };
        NodeLane { progress: vec![progress], ..NodeLane::default() }
    }

    #[test]
    fn stale_read_report_names_the_leaders() {
        let all = [op_record(3, 2, (1_000_000, 2_000_000), 8), op_record(4, 1, (5_000_000, 6_000_000), 7)];
        let violation = Violation::new("real-time order", "4 after 3".to_owned(), [3, 4]);
        let lanes = [leads(0, 1), leads(500_000, 2)];
        let applied = ReplicaResponses::new();
        let diagnosis = diagnose(
            &violation,
            9,
            &RunData { operations: &all, lanes: &lanes, applied: &applied, names: &NamesById::new() },
        );
        let narrative: Vec<&str> = diagnosis.narrative.iter().map(|(text, _, _)| text.as_str()).collect();
        assert!(narrative[1].contains("n1 was then leader of term 1, while n2 had been leader of term 2, a newer one"));
        assert!(narrative[2].starts_with("#3 completed at revision 8, 3.000 ms before #4"), "{narrative:?}");
        assert!(narrative[2].contains("Yet #4 completed at revision 7"), "{narrative:?}");
        assert_eq!(diagnosis.focus, [0, 26_000_000]);
    }

    #[test]
    fn lagging_node_is_reported() {
        let at = |applied| {
            let mut lane = leads(0, 1);
            lane.progress[0].indexes[1] = Some(applied);
            lane
        };
        assert_eq!(lag_sentence(1, 5, &[at(4), at(7)]), " It had applied entry 4, but n2 had applied entry 7 before.");
        assert_eq!(lag_sentence(2, 5, &[at(4), at(7)]), "");
    }

    #[test]
    fn first_divergent_entry_is_named() {
        let apply = |node, index, revision| Recorded {
            at: index,
            node,
            kind: "raft apply",
            subject: format!("get k → revision {revision}"),
            numbers: [3, index],
            payload: vec![],
        };
        let applied = applied(&[apply(1, 4, 8), apply(2, 4, 8), apply(1, 5, 9), apply(2, 5, 10), apply(2, 6, 1)]);
        let all = [op_record(3, 2, (1_000_000, 2_000_000), 8)];
        let narrative =
            divergence(&RunData { operations: &all, lanes: &[], applied: &applied, names: &NamesById::new() });
        let text = "The first entry that replicas applied differently is 3.5. n2: get k → revision 10; n1: \
                    get k → revision 9. It is #3, which client 1 sent.";
        assert_eq!(narrative, [(text.to_owned(), vec![3], None)]);
    }

    #[test]
    fn explanation_uses_node_names_and_seconds() {
        let text = "led by 00000000000000ff (node 0000000000000003 at 4123456789 ns) and at 5 ns by node none at all";
        let (text, moments) = readable(text, &NamesById::from([(255, "n1".to_owned())]));
        assert_eq!(text, "led by n1 (n3 at 4.123456789 s) and at 0.000000005 s by node none at all");
        assert_eq!(moments, [(3, 4_123_456_789)]);
    }
}
