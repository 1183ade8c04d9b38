//! A watcher receives exactly the events of the log.

use quorate_check::etcd::watches::{DELIVERS_CHANGES, GAPS_ARE_REPORTED, PROGRESS_IS_TRUE, WHOLE_REVISIONS};
use quorate_kv::api::Event;

use super::mvcc::{EventHistory, RuleError};
use super::op::{WatchEnd, WatcherLog, WatcherSpec, revision};

/// `progress` is the revision of the node's progress notification.
pub(super) fn check(
    mvcc: &EventHistory,
    watcher: &WatcherSpec,
    received: &WatcherLog,
    progress: Option<u64>,
) -> Result<(), RuleError> {
    let (first, end) = watcher.keys.bounds();
    let since = &mvcc.events[mvcc.events.partition_point(|event| revision(event) < watcher.from)..];
    let is_wanted = |event: &&Event| event.kv.as_ref().is_some_and(|kv| first <= kv.key && kv.key < end);
    let expected: Vec<_> = since.iter().filter(is_wanted).collect();
    for (number, event) in received.events.iter().enumerate() {
        let is_same = |logged: &&Event| {
            (event.r#type, &event.kv) == (logged.r#type, &logged.kv)
                && event.prev_kv.as_ref() == logged.prev_kv.as_ref().filter(|_| watcher.prev_kv)
        };
        if !expected.get(number).is_some_and(is_same) {
            return Err((
                DELIVERS_CHANGES,
                format!("event {number} is {event:?}, and the log has {:?}", expected.get(number)),
            ));
        }
    }
    let next = |count: usize| expected.get(count).map(|event| revision(event));
    if let Some(count) = received.boundaries.iter().find(|count| **count > 0 && next(**count - 1) == next(**count)) {
        return Err((WHOLE_REVISIONS, format!("a response that is not a fragment ends before {:?}", expected[*count])));
    }
    if received.fragments > 0 && !watcher.fragment {
        return Err((WHOLE_REVISIONS, "it got a fragment".to_owned()));
    }
    match (&received.end, next(received.events.len()).zip(progress)) {
        (Some(WatchEnd::Compacted(compacted)), _) if !(watcher.from + 1..=mvcc.compacted()).contains(compacted) => {
            Err((
                GAPS_ARE_REPORTED,
                format!(
                    "it was canceled as compacted at {compacted}; the final compaction revision is {}",
                    mvcc.compacted()
                ),
            ))
        }
        (Some(WatchEnd::Canceled(why)), _) if !why.contains("ResourceExhausted") => {
            Err((GAPS_ARE_REPORTED, format!("it was canceled: {why}")))
        }
        (None, Some((missing, progress))) if missing <= progress => {
            Err((PROGRESS_IS_TRUE, format!("it lacks an event of revision {missing} after progress up to {progress}")))
        }
        _ => Ok(()),
    }
}
