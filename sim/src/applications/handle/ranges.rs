//! Ranges with bounds and options, for reads and transactions. Each is built twice: for the handle, and for the model.

use std::ops::Bound;

use model::api::kv::{self as spec, KvRequest, KvResponse, SortOrder};
use model::api::{ByteString, KeyRange, Rejection, Request, Response};
use model::state::auth::Caller;
use quorate_store::{Error, Range, RangeResult};

use super::actor::{Actor, Call, any_step, is_unavailable, require};
use super::data::{Part, compare, compare_entries, key_value};

const SELECTS: &str = "a range of the handle has the keys that its bounds and options select";

/// Reads or counts a range, perhaps at an old revision.
pub(super) async fn read(actor: &Actor) -> Result<(), Error> {
    let revision = if actor.chance(300) { Some(actor.revision().await?.saturating_sub(actor.below(6))) } else { None };
    let Part { handle, model, text } = draw_read(actor, revision.filter(|revision| *revision > 0));
    let (store, is_stale) = actor.reader();
    if actor.chance(250) {
        let mut call = actor.begin("calls of Store::count", text).stale_if(is_stale);
        let result = actor.complete(&mut call, store.count(handle)).await;
        judge(actor, &call, model, result, |count, _, stored| {
            compare("the count", Some(*count), stored.count.unsigned_abs())
        })
    } else {
        let mut call = actor.begin("calls of Store::range", text).stale_if(is_stale);
        let result = actor.complete(&mut call, store.range(handle)).await;
        judge(actor, &call, model, result, |read, range, stored| compare_range(read, range, stored, stored.revision))
    }
}

/// Some of the shared keys: a prefix, or bounds that may be inverted.
pub(super) fn draw_keys(actor: &Actor) -> Part<Range, KeyRange> {
    if actor.chance(400) {
        let prefix = actor.prefix();
        return part(Range::prefix(&*prefix), KeyRange::prefix(prefix));
    }
    let successor = |key: &[u8]| ByteString::from([key, b"\0"].concat());
    let [first, last] = [actor.key(), actor.key()];
    let (start, key) = match actor.below(2) {
        0 => (Bound::Included(first.to_vec()), first),
        _ => (Bound::Excluded(first.to_vec()), successor(&first)),
    };
    let (end, model_end) = match actor.below(2) {
        0 => (Bound::Included(last.to_vec()), successor(&last)),
        _ => (Bound::Excluded(last.to_vec()), last),
    };
    part(Range::new::<Vec<u8>>((start, end)), KeyRange { key, end: model_end })
}

/// Never a single key, so that the model can tell it from a get.
pub(super) fn draw_read(actor: &Actor, revision: Option<u64>) -> Part<Range, spec::Range> {
    let keys = if actor.chance(100) { part(Range::new::<&str>(..), KeyRange::all()) } else { draw_keys(actor) };
    let mut handle = keys.handle;
    let mut model = spec::Range::of(keys.model);
    if actor.chance(500) {
        let limit = actor.below(4);
        handle = handle.limit(limit as usize);
        model.limit = limit.cast_signed();
        model.count_only = limit == 0;
    }
    if actor.chance(400) {
        handle = handle.reverse();
        model.sort_order = SortOrder::Descend;
    }
    if actor.chance(250) {
        handle = handle.keys_only();
        model.keys_only = true;
    }
    if let Some(revision) = revision {
        handle = handle.at(revision);
        model.revision = revision.cast_signed();
    }
    part(handle, model)
}

/// `current` is the store's revision after the request.
pub(super) fn compare_range(
    read: &RangeResult,
    range: &spec::Range,
    stored: &spec::RangeResult,
    current: i64,
) -> Result<(), String> {
    let revision = if range.revision == 0 { current } else { range.revision };
    compare("the revision of a range", Some(read.revision), revision.unsigned_abs())?;
    compare("the count", Some(read.count), stored.count.unsigned_abs())?;
    compare("whether keys are left out", Some(read.more), stored.more || (range.count_only && stored.count > 0))?;
    compare_entries(&Vec::from_iter(read.entries.iter().map(key_value)), stored.kvs.iter())
}

fn part<M: std::fmt::Debug>(handle: Range, model: M) -> Part<Range, M> {
    Part { handle, text: format!("{model:?}"), model }
}

fn judge<T: Send + 'static>(
    actor: &Actor,
    call: &Call,
    range: spec::Range,
    result: Result<T, Error>,
    rule: fn(&T, &spec::Range, &spec::RangeResult) -> Result<(), String>,
) -> Result<(), Error> {
    match result {
        Err(error) if is_unavailable(&error) => return Err(error),
        Err(Error::Compacted { oldest }) => actor.check_compacted(call, range.revision.unsigned_abs(), oldest),
        result => actor.defer(call, SELECTS, move |call, timeline, _| {
            let request = Request::Kv(KvRequest::Range(range.clone()));
            any_step(call.steps(timeline), |step| {
                match (&result, step.state.execute(&step.context, &Caller::Node, &request)) {
                    (Ok(read), Ok((Response::Kv(KvResponse::Range(stored)), _))) => rule(read, &range, &stored),
                    (Ok(_), _) => Err("it succeeds, but the store must reject it".to_owned()),
                    (Err(error), executed) => {
                        let is_future = matches!(executed, Err(Rejection::FutureRevision));
                        require(is_future && matches!(error, Error::Rejected(_)), || format!("it fails with: {error}"))
                    }
                }
            })
        }),
    }
    Ok(())
}
