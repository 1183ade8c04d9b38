//! How the [memtable](super) holds a value: a short head is copied into the page, and the rest is shared.

use std::sync::Arc;

use bytes::Bytes;
use quorate_core::{Value, ValueTail};

use crate::store::tail::StoreTail;
use crate::tuning::storage::MEMTABLE;

/// The part of a row that is not in the buffer of its page.
#[derive(Clone)]
pub(super) enum RowItem {
    Tombstone,
    /// The tail, if any, of a value whose head is inline.
    Inline(Option<Arc<dyn ValueTail>>),
    Shared(Arc<Value>),
}

impl RowItem {
    /// Splits a value or a tombstone into its inline data and the rest.
    pub(super) fn of(value: Option<Value>) -> (Bytes, Self) {
        match value {
            None => (Bytes::new(), Self::Tombstone),
            Some(value) if MEMTABLE.inline_head_bytes_max.is_exceeded_by(value.parts().0.len()) => {
                (Bytes::new(), Self::Shared(Arc::new(value)))
            }
            Some(value) => {
                let (head, tail) = value.into_parts();
                (head, Self::Inline(tail))
            }
        }
    }

    /// The value with this inline data; `None` for a tombstone.
    pub(super) fn with<'a>(&'a self, data: &'a [u8]) -> Option<RowValue<'a>> {
        match self {
            Self::Tombstone => None,
            Self::Inline(tail) => Some(RowValue::Inline(data, tail)),
            Self::Shared(value) => Some(RowValue::Shared(value)),
        }
    }
}

/// A value in a memtable.
#[derive(Clone, Copy)]
pub(in crate::store) enum RowValue<'a> {
    Inline(&'a [u8], &'a Option<Arc<dyn ValueTail>>),
    Shared(&'a Value),
}

impl<'a> RowValue<'a> {
    pub(in crate::store) fn head(self) -> &'a [u8] {
        match self {
            Self::Inline(head, _) => head,
            Self::Shared(value) => value.parts().0,
        }
    }

    pub(in crate::store) fn tail(self) -> Option<&'a StoreTail> {
        match self {
            Self::Inline(_, tail) => StoreTail::downcast(tail.as_deref()?),
            Self::Shared(value) => StoreTail::of(value),
        }
    }

    /// The length of the head, and of the tail while that is in memory.
    pub(in crate::store) fn memory_bytes(self) -> usize {
        self.head().len() + self.tail().map_or(0, StoreTail::memory_bytes)
    }

    /// Copies an inline head, so that the value does not keep its page in memory.
    pub(in crate::store) fn to_value(self) -> Value {
        match self {
            Self::Inline(head, tail) => Value::from_parts(Bytes::copy_from_slice(head), tail.clone()),
            Self::Shared(value) => value.clone(),
        }
    }
}
