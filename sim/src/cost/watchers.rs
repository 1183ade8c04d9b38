//! A watcher gets exactly the events of the log.

use quorate_check::etcd::watches::{GAPS_ARE_TOLD, PROGRESS_IS_TRUE, TELLS_CHANGES, WHOLE_REVISIONS};
use quorate_kv::api::Event;

use super::op::{End, Received, Watcher, revision};
use super::past::{Past, Wrong};

/// `progress` is the revision up to which the node has said that its watchers have everything.
pub(super) fn check(past: &Past, watcher: &Watcher, received: &Received, progress: Option<u64>) -> Result<(), Wrong> {
    let (first, end) = watcher.keys.bounds();
    let since = &past.events[past.events.partition_point(|event| revision(event) < watcher.from)..];
    let is_wanted = |event: &&Event| event.kv.as_ref().is_some_and(|kv| first <= kv.key && kv.key < end);
    let expected: Vec<_> = since.iter().filter(is_wanted).collect();
    for (number, event) in received.events.iter().enumerate() {
        let is_same = |logged: &&Event| {
            (event.r#type, &event.kv) == (logged.r#type, &logged.kv)
                && event.prev_kv.as_ref() == logged.prev_kv.as_ref().filter(|_| watcher.prev_kv)
        };
        if !expected.get(number).is_some_and(is_same) {
            return Err((
                TELLS_CHANGES,
                format!("event {number} is {event:?}, and the log has {:?}", expected.get(number)),
            ));
        }
    }
    let next = |count: usize| expected.get(count).map(|event| revision(event));
    if let Some(count) = received.whole_at.iter().find(|count| **count > 0 && next(**count - 1) == next(**count)) {
        return Err((WHOLE_REVISIONS, format!("a response that is no fragment ends before {:?}", expected[*count])));
    }
    if received.fragments > 0 && !watcher.takes_fragments {
        return Err((WHOLE_REVISIONS, "it got a fragment".to_owned()));
    }
    match (&received.end, next(received.events.len()).zip(progress)) {
        (Some(End::Compacted(begins)), _) if !(watcher.from + 1..=past.compacted()).contains(begins) => Err((
            GAPS_ARE_TOLD,
            format!("it was told that the history begins at {begins}; at the end it begins at {}", past.compacted()),
        )),
        (Some(End::Canceled(why)), _) if !why.contains("ResourceExhausted") => {
            Err((GAPS_ARE_TOLD, format!("it was canceled: {why}")))
        }
        (None, Some((missing, progress))) if missing <= progress => {
            Err((PROGRESS_IS_TRUE, format!("it lacks an event of revision {missing} after progress up to {progress}")))
        }
        _ => Ok(()),
    }
}
