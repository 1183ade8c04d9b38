//! Reading the key-value machine's state.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use quorate_core::StateRef;

use crate::Document;
use crate::mvcc::history;
use crate::mvcc::record::Record;
use crate::mvcc::visible::Visible;
use crate::rows::{RECORD, after_prefix, row};

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The JSON document, as it was sent. `{"base64": "…"}` stands for other bytes, which only an [`Action`](crate::Action) can have written.
    pub value: Bytes,
    /// The revision at which the key was created.
    pub create_revision: u64,
    /// The revision at which the key was last changed.
    pub mod_revision: u64,
    /// Writes to the key since it was created: 1 after the first.
    pub version: u64,
}

/// Which keys [`list`] returns.
#[derive(Clone, Copy, Debug)]
pub struct Scan<'a> {
    /// Only keys that begin with these bytes.
    pub prefix: &'a [u8],
    /// Only keys greater than this one, which need not be there.
    pub after: Option<&'a [u8]>,
    /// The most items to return.
    pub items_max: usize,
    /// Stop with the item that makes the keys and values longer than this many bytes.
    pub bytes_max: usize,
}

/// Keys with their values, in key order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The items.
    pub items: Vec<KeyValue>,
    /// Whether there are more after the last one.
    pub more: bool,
}

/// The value at `key`, if there is one.
pub fn get(state: &(impl StateRef + ?Sized), key: &[u8]) -> Option<KeyValue> {
    history::current(state, key).map(|record| shown(Bytes::copy_from_slice(key), &record))
}

/// The keys that `scan` asks for.
pub fn list(state: &(impl StateRef + ?Sized), scan: Scan<'_>) -> Page {
    let first = row(RECORD, scan.prefix);
    let end = after_prefix(&first);
    let after = scan.after.map(|after| [&[RECORD], after, &[0]].concat());
    let from = after.unwrap_or_default().max(first);
    let mut page = Page::default();
    let mut bytes = 0;
    Visible::now(state).each_record(&from[..]..&end, &mut |key, record| {
        if page.items.len() >= scan.items_max || bytes > scan.bytes_max {
            page.more = true;
            return false;
        }
        bytes += key.len() + record.len();
        page.items.extend(Record::decode(record).map(|record| shown(key.slice(1..), &record)));
        true
    });
    page
}

/// A value that was written as any bytes, and is no JSON document, becomes one: `{"base64": "…"}`.
fn document(record: &Record) -> Bytes {
    let value = record.read_value();
    let is_document = record.is_json || Document::parse(&value).is_ok_and(|document| document.into_bytes() == value);
    if is_document { value } else { format!(r#"{{"base64":"{}"}}"#, STANDARD.encode(&value)).into() }
}

fn shown(key: Bytes, record: &Record) -> KeyValue {
    let (create_revision, mod_revision, version) = (record.create_revision, record.at.main, record.version);
    KeyValue { key, value: document(record), create_revision, mod_revision, version }
}
