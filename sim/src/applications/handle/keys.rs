//! The activity `keys`: reads and writes of keys, prefixes and ranges, JSON values, and the limits of a key.

use std::collections::BTreeMap;

use model::api::ByteString;
use model::state::KEY_BYTES_MAX;
use quorate_store::{Error, Json};

use super::actor::Actor;
use super::data::{DATA, quoted};
use super::ranges;
use super::writes::{Reported, only, put};
use crate::applications::goals;

const JSON: &str = "a JSON value is read as it was written, and other values are errors";

/// What the application stores as JSON: a unique text, and its length.
type Document = (String, usize);

pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    for _ in 0..=actor.below(6) {
        let key = actor.key();
        match actor.below(28) {
            0..7 => _ = actor.put(&key).await?,
            7..9 => _ = actor.delete(&key).await?,
            9 => _ = actor.delete_prefix(&actor.prefix()).await?,
            10..14 => _ = actor.get(&key).await?,
            14..17 => _ = actor.list(&actor.prefix()).await?,
            17 => _ = actor.revision().await?,
            18 => _ = actor.list(&ByteString::default()).await?,
            19..21 => write_and_read_json(actor, &key).await?,
            21 => write_unserializable(actor, &key).await,
            22 => cancel_write(actor, &key).await,
            23 => write_at_key_limit(actor).await?,
            _ => ranges::read(actor).await?,
        }
    }
    Ok(())
}

async fn write_and_read_json(actor: &Actor, key: &ByteString) -> Result<(), Error> {
    let text = actor.value();
    let encoded = format!("[\"{text}\",{}]", text.len());
    let call = actor.begin("calls of Store::put", format_args!("{}, {}", quoted(&**key), quoted(&encoded)));
    let document: Document = (text.clone(), text.len());
    let request = actor.store.put(&**key, Json(document));
    actor.write(call, only(put(key, &encoded, 0)), request, Reported::revision).await?;
    let Some(entry) = actor.get(key).await? else { return Ok(()) };
    let is_correct = match entry.json::<Document>() {
        Ok((text, length)) => entry.value_str() == format!("[\"{text}\",{length}]"),
        Err(Error::Json { key, .. }) => key == entry.key_str() && !entry.value.starts_with(b"["),
        Err(_) => false,
    };
    actor.ensure(JSON, is_correct, || format!("{} is decoded wrongly", quoted(&entry.value)));
    Ok(())
}

async fn write_unserializable(actor: &Actor, key: &ByteString) {
    // The keys of a JSON object are strings.
    let result = actor.store.put(&**key, Json(BTreeMap::from([((0, 0), 0)]))).await;
    let is_rejected = matches!(result, Err(Error::Json { .. }));
    actor.ensure(JSON, is_rejected, || format!("a value without a JSON form is accepted for {}", quoted(&**key)));
}

/// The write may still be applied, but only once.
async fn cancel_write(actor: &Actor, key: &ByteString) {
    if actor.store.timeout(actor.duration(20), actor.put(key)).await.is_none() {
        actor.count(goals::WRITES_CANCELLED);
    }
}

async fn write_at_key_limit(actor: &Actor) -> Result<(), Error> {
    let length = actor.one_of(&[0, KEY_BYTES_MAX, KEY_BYTES_MAX + 1]);
    let key: Vec<u8> = DATA.bytes().chain(std::iter::repeat(b'k')).take(length).collect();
    let key = key.into();
    actor.put(&key).await?;
    actor.delete(&key).await.map(drop)
}
