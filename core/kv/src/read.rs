//! Reading the key-value machine's state.

use std::ops::Bound;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use quorate_core::StateRef;

use crate::Document;
use crate::record::Record;
use crate::rows::{RECORD, row};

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
    let record = state.get_value(&row(RECORD, key))?;
    decode(Bytes::copy_from_slice(key), record)
}

/// The keys that `scan` asks for.
pub fn list(state: &(impl StateRef + ?Sized), scan: Scan<'_>) -> Page {
    let first = row(RECORD, scan.prefix);
    let end = after_prefix(&first);
    let after = scan.after.map(|after| row(RECORD, after));
    let from = match &after {
        // An ordered map may panic on a range that ends before it begins.
        Some(after) if *after >= end => return Page::default(),
        Some(after) if *after >= first => Bound::Excluded(after.as_slice()),
        _ => Bound::Included(first.as_slice()),
    };
    let mut page = Page::default();
    let mut bytes = 0;
    state.range_values(from, Bound::Excluded(&end), &mut |key, record| {
        if page.items.len() >= scan.items_max || bytes > scan.bytes_max {
            page.more = true;
            return false;
        }
        bytes += key.len() + record.len();
        page.items.extend(decode(key.slice(1..), record));
        true
    });
    page
}

/// The least byte string that is greater than everything that begins with `prefix`, a state key.
pub(crate) fn after_prefix(prefix: &[u8]) -> Vec<u8> {
    let len = prefix.iter().rposition(|byte| *byte != 0xff).expect("the first byte of a key's row is not 0xff");
    let mut end = prefix[..=len].to_vec();
    end[len] += 1;
    end
}

/// A value that was written as any bytes, and is no JSON document, becomes one: `{"base64": "…"}`.
fn document(record: &Record) -> Bytes {
    let value = record.read_value();
    let is_document = record.is_json || Document::parse(&value).is_ok_and(|document| document.into_bytes() == value);
    if is_document { value } else { format!(r#"{{"base64":"{}"}}"#, STANDARD.encode(&value)).into() }
}

/// `None` for a record that this program does not know: it never wrote such a one.
fn decode(key: Bytes, record: quorate_core::Value) -> Option<KeyValue> {
    let record = Record::decode(record)?;
    let (create_revision, mod_revision, version) = (record.create_revision, record.at.revision, record.version);
    Some(KeyValue { key, value: document(&record), create_revision, mod_revision, version })
}
