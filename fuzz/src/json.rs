//! The JSON of etcd's gateway.

use std::fmt::Debug;

use bytes::Bytes;
use quorate_kv::api::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest, TxnResponse};
use quorate_kv::json::{self, Json, Objects, Value};

use super::etcd::FuzzStore;

/// Parses the input as each kind of request, and as a stream of transactions, which are applied. Nothing panics, parsed
/// messages round-trip, and a stream yields the same objects however it is split.
pub fn etcd_json(data: &[u8]) {
    read::<RangeRequest>(data);
    read::<PutRequest>(data);
    read::<DeleteRangeRequest>(data);
    read::<TxnRequest>(data);
    read::<TxnResponse>(data);
    let objects = split(data, usize::MAX);
    assert_eq!(objects, split(data, 1 + data.len() % 7));
    if str::from_utf8(data).is_ok_and(|text| text.parse().is_ok_and(|value: Value| value.is_object())) {
        assert_eq!(Vec::from_iter(objects.iter().map(|object| object.trim_ascii())), [data.trim_ascii()]);
    }
    let mut store = FuzzStore::new();
    for txn in objects.iter().filter_map(|object| read(object)) {
        store.txn(txn);
    }
}

fn read<T: Json + Default + PartialEq + Debug>(text: &[u8]) -> Option<T> {
    let message = json::parse(text).ok()?;
    assert_eq!(json::parse::<T>(json::text(&message).as_bytes()).as_ref(), Ok(&message));
    Some(message)
}

fn split(data: &[u8], piece_bytes: usize) -> Vec<Bytes> {
    let mut objects = Objects::default();
    let mut found = Vec::new();
    for piece in data.chunks(piece_bytes) {
        objects.push(piece);
        found.extend(std::iter::from_fn(|| objects.pop()));
    }
    found
}
