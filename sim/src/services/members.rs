//! The rules for members and alarms. They use only the clients' responses.

use std::collections::{BTreeMap, BTreeSet};

use quorate_check::history::Violation;

use super::op::{MemberListing, Op, Operation, Outcome};

const NOTHING_LOST: &str = "a list of members and alarms shows the last change of each";
const NOTHING_TWICE: &str = "no id or URL is that of two members";
const ID_STAYS: &str = "a node's public id never changes";

const RAISED: &str = "raised";

/// An item that only clients change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ListItem {
    Member(u64),
    Alarm(u64),
}

/// A change of an item that took effect, or may have.
struct ItemChange<'a> {
    index: usize,
    to: Option<&'a str>,
    invoke_ns: u64,
    /// `u64::MAX` if the outcome is unknown.
    done_ns: u64,
}

pub(super) fn check(history: &[Operation]) -> Result<(), Violation> {
    let (changes, mut ids, mut nodes) = (changes(history), BTreeMap::new(), BTreeMap::new());
    for (index, operation) in history.iter().enumerate() {
        let Outcome::Listed(list) = &operation.outcome else { continue };
        let id = *ids.entry(list.node).or_insert(list.own_id);
        if id != list.own_id {
            return Err(Violation::new(ID_STAYS, format!("this node had the id {id}"), [index]));
        }
        if *nodes.entry(id).or_insert(list.node) != list.node || has_duplicates(list) {
            return Err(Violation::new(NOTHING_TWICE, "two members share an id or a URL".to_owned(), [index]));
        }
        for (item, changes) in &changes {
            let listed = match item {
                ListItem::Member(id) => list.member(*id).map(|member| member.url.as_str()),
                ListItem::Alarm(id) => list.alarms.contains(id).then_some(RAISED),
            };
            if !may_be_listed(changes, operation, listed) {
                let operations = changes.iter().map(|change| change.index).chain([index]);
                return Err(Violation::new(NOTHING_LOST, format!("{item:?} is shown as {listed:?}"), operations));
            }
        }
    }
    Ok(())
}

/// A replacement node has the name and URL of the lost one, and both are briefly members.
fn has_duplicates(list: &MemberListing) -> bool {
    let (mut ids, mut urls) = (BTreeSet::new(), BTreeMap::new());
    list.members.iter().any(|member| {
        let other = urls.insert(&member.url, &member.name);
        !ids.insert(member.id) || other.is_some_and(|name| name.is_empty() || *name != member.name)
    })
}

/// Whether `listed` is the result of a change that was not certainly overwritten.
fn may_be_listed(changes: &[ItemChange<'_>], list: &Operation, listed: Option<&str>) -> bool {
    let last_ns = changes.iter().filter(|it| it.done_ns < list.invoke_ns).map(|it| it.invoke_ns).max();
    let may_be_last = |it: &ItemChange<'_>| Some(it.done_ns) >= last_ns && Some(it.invoke_ns) <= list.complete_ns;
    (last_ns.is_none() && listed.is_none()) || changes.iter().any(|it| it.to == listed && may_be_last(it))
}

fn changes(history: &[Operation]) -> BTreeMap<ListItem, Vec<ItemChange<'_>>> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (index, Operation { op, outcome, invoke_ns, complete_ns, .. }) in history.iter().enumerate() {
        let (item, to) = match (op, outcome) {
            (_, Outcome::Failed | Outcome::Rejected(_)) => continue,
            (Op::Add { url, .. }, Outcome::Added(id)) => (ListItem::Member(*id), Some(url.as_str())),
            // Real nodes also move and leave without a client's request.
            (Op::Update { id, .. } | Op::Remove(id), _) if !all.contains_key(&ListItem::Member(*id)) => continue,
            (Op::Update { id, url }, _) => (ListItem::Member(*id), Some(url.as_str())),
            (Op::Remove(id), _) => (ListItem::Member(*id), None),
            (Op::RaiseAlarm(id), _) => (ListItem::Alarm(*id), Some(RAISED)),
            (Op::Disarm(id), _) => (ListItem::Alarm(*id), None),
            _ => continue,
        };
        let done_ns = complete_ns.filter(|_| !matches!(outcome, Outcome::Unknown)).unwrap_or(u64::MAX);
        all.entry(item).or_default().push(ItemChange { index, to, invoke_ns: *invoke_ns, done_ns });
    }
    all
}
