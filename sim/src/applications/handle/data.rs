//! The keys and values of the application, and entries as the model has them and as text.

use model::api::ByteString;
use model::api::kv::KeyValue;
use quorate_store::Entry;

use super::actor::Actor;

/// The prefix of the keys that all activities share.
pub(super) const DATA: &str = "data/";
/// A key outside that prefix.
pub(super) const OTHER_KEY: &str = "other";
/// Few, so that they are deleted and created again. Some are prefixes of others, or at the edge of a prefix's range.
const KEYS: [&[u8]; 8] =
    [b"data/a", b"data/a/1", b"data/b", b"data/a/\xff", b"data/a0", b"data/", b"data/a/2", b"data/\xff\xff"];
const PREFIXES: [&[u8]; 5] = [b"data/", b"data/a", b"data/a/", b"data/\xff", b"data/none"];
/// Marks a value that only one write has.
pub(super) const UNIQUE_MARK: u8 = b'#';

impl Actor {
    pub(super) fn key(&self) -> ByteString {
        let count = (self.records().plan.workload.keys as usize + 1).min(KEYS.len());
        self.one_of(&KEYS[..count]).into()
    }

    pub(super) fn prefix(&self) -> ByteString {
        self.one_of(&PREFIXES).into()
    }

    /// A text that no other write has, and that is not JSON.
    pub(super) fn value(&self) -> String {
        let padding = if self.chance(100) { self.records().plan.workload.padding_bytes.min(2_000) } else { 0 };
        format!("{}{}{}", char::from(UNIQUE_MARK), self.records().serial(), ".".repeat(padding))
    }
}

pub(super) fn key_value(entry: &Entry) -> KeyValue {
    KeyValue {
        key: (&entry.key).into(),
        value: (&entry.value).into(),
        create_revision: entry.create_revision.cast_signed(),
        mod_revision: entry.mod_revision.cast_signed(),
        version: entry.version.cast_signed(),
        lease: entry.lease.map_or(0, |id| id.0),
    }
}

/// A key or a value in quotes, shortened if it is long.
pub(super) fn quoted(bytes: impl AsRef<[u8]>) -> String {
    format!("{:?}", ByteString::from(&bytes))
}

pub(super) fn entry_text(entry: Option<&KeyValue>) -> String {
    let Some(KeyValue { key, value, create_revision, mod_revision, version, lease }) = entry else {
        return "nothing".to_owned();
    };
    let lease = if *lease == 0 { String::new() } else { format!(", lease {lease:x}") };
    let [key, value] = [key, value].map(|bytes| quoted(&**bytes));
    format!("{key} = {value} (created at {create_revision}, written at {mod_revision}, version {version}{lease})")
}

pub(super) fn compare_entry(returned: Option<&KeyValue>, stored: Option<&KeyValue>) -> Result<(), String> {
    if returned == stored {
        return Ok(());
    }
    Err(format!("it returns {}, but the store had {}", entry_text(returned), entry_text(stored)))
}

/// Names the first difference of two listings.
pub(super) fn compare_entries<'a>(
    returned: &[KeyValue],
    mut stored: impl Iterator<Item = &'a KeyValue>,
) -> Result<(), String> {
    returned.iter().try_for_each(|entry| compare_entry(Some(entry), stored.next()))?;
    stored.next().map_or(Ok(()), |missing| Err(format!("it lacks {}", entry_text(Some(missing)))))
}

/// A part of a transaction in both forms, and as text.
pub(super) struct Part<H, M> {
    pub(super) handle: H,
    pub(super) model: M,
    pub(super) text: String,
}

pub(super) fn compare<T: PartialEq + std::fmt::Display>(
    what: &str,
    reported: Option<T>,
    expected: T,
) -> Result<(), String> {
    let wrong = reported.filter(|reported| *reported != expected);
    wrong.map_or(Ok(()), |reported| Err(format!("it reports {reported} as {what}, instead of {expected}")))
}
