//! The part of the activity `watches` that reads whole revisions, with previous values and progress.

use std::time::Duration;

use model::api::kv::Event as ModelEvent;
use model::api::{ByteString, KeyRange};
use model::timeline::Timeline;
use quorate_store::{Change, Changes, Error, Event, Range};

use super::{CATCHES_UP, judge_end};
use crate::applications::handle::actor::{Actor, require};
use crate::applications::handle::data::{OTHER_KEY, key_value};
use crate::applications::handle::transactions::{self, put_new_value};

const WHOLE: &str = "a watch of whole revisions reports each with all its changes, and none is missing";

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// What a watch has asked for.
#[derive(Clone, Debug)]
struct Options {
    range: KeyRange,
    has_previous: bool,
    has_progress: bool,
}

pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    let key = actor.key();
    let prefix = &key[..actor.one_of(&[key.len() - 1, key.len()])];
    let options =
        Options { range: KeyRange::prefix(prefix), has_previous: actor.chance(500), has_progress: actor.chance(600) };
    let mut position = actor.revision().await?.saturating_sub(actor.below(8));
    let call = actor.begin("calls of Store::watch_revisions", format_args!("{options:?}, {position}"));
    let mut watch = actor.store.watch_revisions(Range::prefix(prefix), position);
    if options.has_previous {
        actor.count("calls of RevisionWatch::with_previous");
        watch = watch.with_previous();
    }
    if options.has_progress {
        actor.count("calls of RevisionWatch::with_progress");
        watch = watch.with_progress(PROGRESS_INTERVAL);
    }
    for _ in 0..=actor.below(2) {
        let goal = write(actor, &key, options.has_progress).await?;
        let _wait = actor.begin_wait(CATCHES_UP, format!("revision {goal} from {call}"));
        while position < goal {
            // A wait that is cancelled must lose nothing.
            let limit = if actor.chance(300) { actor.duration(2) } else { Duration::MAX };
            actor.count("calls of RevisionWatch::next_revision");
            let Some(item) = actor.store.timeout(limit, watch.next_revision()).await else { continue };
            let item = item.inspect_err(|error| judge_end(actor, &call, position, error))?;
            let after = std::mem::replace(&mut position, item.revision);
            let options = options.clone();
            let mut received = call.clone();
            received.end();
            actor.defer(&received, WHOLE, move |call, timeline, _| {
                let newest = call.last_state(timeline).mvcc.revision.unsigned_abs();
                let is_next = after < item.revision && item.revision <= newest;
                require(is_next, || format!("it reports revision {} after {after}", item.revision))?;
                check(&item, after, &options, timeline)
            });
        }
    }
    Ok(())
}

/// Changes two keys in one revision. Returns a revision that the watch must reach.
async fn write(actor: &Actor, key: &ByteString, has_progress: bool) -> Result<u64, Error> {
    let mut puts = vec![put_new_value(actor, key)];
    puts.extend(Some(actor.key()).filter(|other| other != key).map(|other| put_new_value(actor, &other)));
    let revision = transactions::apply(actor, Vec::new(), puts, Vec::new()).await?.revision;
    if has_progress { actor.put(&OTHER_KEY.into()).await } else { Ok(revision) }
}

/// The item must have all changes since the previous one.
fn check(item: &Changes, after: u64, options: &Options, timeline: &Timeline) -> Result<(), String> {
    let revision = item.revision.cast_signed();
    require(options.has_progress || !item.changes.is_empty(), || format!("it reports progress to {revision}"))?;
    let revisions = timeline.last().mvcc.revisions_from(after.cast_signed() + 1).take_while(|it| it.number <= revision);
    let expected = revisions.flat_map(|it| &it.events).filter(|event| options.range.contains(&event.key));
    let was_compacted_here = timeline.steps.iter().any(|step| step.state.mvcc.compacted == revision);
    let mut reported = item.changes.iter().map(model_event);
    for due in expected {
        let event = reported.next();
        let lacks_previous = was_compacted_here && event.as_ref().is_some_and(|event| event.prev_kv.is_none());
        let prev_kv = due.prev_kv.clone().filter(|_| options.has_previous && !lacks_previous);
        let due = ModelEvent { prev_kv, ..due.clone() };
        let is_due = due.revision == revision && event.as_ref() == Some(&due);
        require(is_due, || format!("its revision {revision} has {event:?} instead of {due:?}"))?;
    }
    reported.next().map_or(Ok(()), |event| Err(format!("its revision {revision} also has {event:?}")))
}

fn model_event(Change { event, previous, .. }: &Change) -> ModelEvent {
    ModelEvent {
        key: event.key().into(),
        revision: event.revision().cast_signed(),
        kv: if let Event::Put(entry) = event { Some(key_value(entry)) } else { None },
        prev_kv: previous.as_ref().map(key_value),
    }
}
