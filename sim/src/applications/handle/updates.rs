//! The activity `updates`: read-modify-write, with conflicts and unknown outcomes.

use futures_util::future::join;
use model::api::kv::{Range, Txn, TxnOp};
use model::api::{ByteString, KeyRange};
use quorate_store::{Entry, Error, Update, Updated};

use super::actor::{Actor, require};
use super::data::{entry_text, key_value, quoted};
use super::writes::{Reported, delete, put, written};
use crate::applications::goals;

const ONCE: &str = "Store::update applies only the last result of its function";

pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    for _ in 0..=actor.below(3) {
        let key = actor.key();
        if actor.chance(300) {
            let (first, second) = join(update(actor, &key), update(actor, &key)).await;
            first.and(second)?;
        } else {
            update(actor, &key).await?;
        }
    }
    Ok(())
}

/// The update must have the effect of one transaction that reads what the function saw last, and applies its result.
async fn update(actor: &Actor, key: &ByteString) -> Result<(), Error> {
    let mut call = actor.begin("calls of Store::update", quoted(&**key));
    let mut changes: Vec<Option<TxnOp>> = Vec::new();
    let change = |entry: Option<&Entry>| {
        let (update, model) = draw_change(actor, key, entry);
        changes.push(model);
        Ok(update)
    };
    let result = actor.complete(&mut call, actor.store.update(&**key, change)).await;
    let last = changes.pop().flatten();
    if !changes.is_empty() {
        actor.count(goals::UPDATES_RETRIED);
    }
    let discarded = Vec::from_iter(changes.iter().filter_map(|change| value_of(change.as_ref())));
    actor.defer(&call, ONCE, move |_, timeline, _| {
        let applied = written(timeline).find(|entry| discarded.contains(&entry.value));
        require(applied.is_none(), || format!("it calls its function again after writing {}", entry_text(applied)))
    });
    if let Ok(updated) = &result {
        let is_last = updated.value.as_ref().map(ByteString::from) == value_of(last.as_ref());
        actor.ensure(ONCE, is_last, || format!("{call} returns another value than its function"));
    }
    let read = TxnOp::Range(Range::of(KeyRange::key(key.clone())));
    let txn = Txn { success: std::iter::once(read).chain(last).collect(), ..Txn::default() };
    let report = |updated: &Updated| Reported {
        entries: vec![updated.previous.as_ref().map(key_value)],
        ..Reported::revision(&updated.revision)
    };
    actor.judge_write(&call, txn, &result, report);
    result.map(drop)
}

fn draw_change(actor: &Actor, key: &ByteString, entry: Option<&Entry>) -> (Update, Option<TxnOp>) {
    match actor.below(10) {
        0 => (Update::keep(), None),
        1..3 => (Update::delete(), Some(delete(KeyRange::key(key.clone())))),
        _ => {
            let value = actor.value();
            let lease = entry.and_then(|entry| entry.lease).map_or(0, |id| id.0);
            (Update::put(&value), Some(put(key, &value, lease)))
        }
    }
}

fn value_of(change: Option<&TxnOp>) -> Option<ByteString> {
    if let Some(TxnOp::Put(put)) = change { Some(put.value.clone()) } else { None }
}
