//! The activity `scans`: listings of many pages, while their keys change and the history is compacted.

use model::api::{ByteString, KeyRange};
use quorate_store::Error;

use super::actor::Actor;
use super::data::{compare_entries, key_value, quoted};
use super::reads::{ONE_REVISION, is_at, keys_at};
use super::transactions::{self, TXN_OPS_MAX, put_new_value};

const PREFIX: &str = "many/";
/// The bytes that the rounds of a run add to the state and its history.
pub(super) const STATE_BYTES: u64 = 200_000;

pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    // The largest count exceeds the first page even at its production size.
    let count = if actor.chance(150) { 255 + actor.below(4) } else { 1 + actor.below(24) };
    let keys: Vec<ByteString> = (0..count).map(|number| format!("{PREFIX}{number:03}").into()).collect();
    for chunk in keys.chunks(TXN_OPS_MAX) {
        let puts = chunk.iter().map(|key| put_new_value(actor, key)).collect();
        _ = transactions::apply(actor, Vec::new(), puts, Vec::new()).await?;
    }
    let scanned = scan(actor, &keys).await;
    actor.delete_prefix(&PREFIX.into()).await?;
    scanned
}

async fn scan(actor: &Actor, keys: &[ByteString]) -> Result<(), Error> {
    let (store, is_stale) = actor.reader();
    let mut call = actor.begin("calls of Store::scan", quoted(PREFIX)).stale_if(is_stale);
    let mut scan = actor.succeed(&mut call, store.scan(PREFIX)).await?;
    actor.count("calls of Scan::revision");
    let revision = scan.revision();
    actor.expect(&call, ONE_REVISION, move |state| is_at(state, revision));
    let disturbed_at = actor.below(keys.len() as u64) as usize;
    let mut entries = Vec::new();
    actor.count("calls of Scan::next_entry");
    let ended = actor.complete(&mut call, async {
        while let Some(entry) = scan.next_entry().await? {
            if entries.len() == disturbed_at {
                drop(disturb(actor, keys).await);
            }
            entries.push(key_value(&entry));
        }
        Ok(())
    });
    let ended = ended.await;
    match &ended {
        Ok(()) => {}
        Err(Error::Compacted { oldest }) => actor.check_compacted(&call, revision, *oldest),
        Err(error) => actor.require_unavailable(&call, error),
    }
    let has_ended = matches!(scan.next_entry().await, Ok(None));
    actor.ensure(ONE_REVISION, has_ended, || format!("{call} continues after its end"));
    let wanted = if ended.is_ok() { usize::MAX } else { entries.len() };
    actor.defer(&call, ONE_REVISION, move |_, timeline, _| {
        compare_entries(&entries, keys_at(timeline.last(), revision, &KeyRange::prefix(PREFIX)).take(wanted))
    });
    ended
}

/// Changes keys that the scan has yet to read.
async fn disturb(actor: &Actor, keys: &[ByteString]) -> Result<(), Error> {
    let last = &keys[keys.len() - 1];
    if actor.chance(500) {
        actor.delete(last).await?;
    }
    let revision = actor.put(&[&**last, b"+"].concat().into()).await?;
    if actor.chance(300) { actor.compact(revision).await } else { Ok(()) }
}
