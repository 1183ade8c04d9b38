//! The errors that follow from a request alone.

use crate::api::kv::{Get, History, KvRequest, Set, Txn, TxnOp};
use crate::api::{ByteString, KeyRange, Rejection};

pub const KEY_BYTES_MAX: usize = 4096;

impl KvRequest {
    /// # Errors
    /// The request is invalid in every state.
    pub fn validate(&self) -> Result<(), Rejection> {
        match self {
            Self::Range(range) => validate_range(&range.range),
            Self::RangeStream { range, .. } => {
                validate_range(&range.range)?;
                if range.can_stream() { Ok(()) } else { Err(Rejection::UnsupportedRange) }
            }
            Self::Put(_) | Self::Delete(_) => validate_txn(&self.as_txn()),
            Self::Txn(txn) => validate_txn(txn).and_then(|()| reject_duplicates(txn)),
            Self::Get(Get { key, .. }) | Self::Set(Set { key, .. }) | Self::History(History { key, .. }) => {
                validate_key(key)
            }
            Self::Remove { key, .. } => validate_key(key),
            Self::Compact { .. } | Self::List(_) => Ok(()),
            Self::Malformed(_) => Err(Rejection::Malformed),
        }
    }
}

fn validate_key(key: &ByteString) -> Result<(), Rejection> {
    match key.len() {
        0 => Err(Rejection::EmptyKey),
        1..=KEY_BYTES_MAX => Ok(()),
        _ => Err(Rejection::KeyTooLong),
    }
}

/// A range may start at a longer key than can exist: a paging client appends a byte to its last key.
fn validate_range(range: &KeyRange) -> Result<(), Rejection> {
    if range.key.is_empty() { Err(Rejection::EmptyKey) } else { Ok(()) }
}

fn validate_txn(txn: &Txn) -> Result<(), Rejection> {
    txn.compare.iter().try_for_each(|compare| validate_range(&compare.range))?;
    txn.ops().try_for_each(|op| match op {
        TxnOp::Range(range) => validate_range(&range.range),
        TxnOp::Delete(delete) => validate_range(&delete.range),
        TxnOp::Txn(nested) => validate_txn(nested),
        TxnOp::Put(put) => match validate_key(&put.key)? {
            () if put.ignore_value && !put.value.is_empty() => Err(Rejection::ValueProvided),
            () if put.ignore_lease && put.lease != 0 => Err(Rejection::LeaseProvided),
            () => Ok(()),
        },
    })
}

/// No operation of a branch may put a key that another one puts or deletes, whichever nested branches are taken.
fn reject_duplicates(txn: &Txn) -> Result<(), Rejection> {
    let conflicts = |one: &TxnOp, other: &TxnOp| match (one, other) {
        (TxnOp::Put(one), TxnOp::Put(other)) => one.key == other.key,
        (TxnOp::Put(put), TxnOp::Delete(delete)) | (TxnOp::Delete(delete), TxnOp::Put(put)) => {
            delete.range.contains(&put.key)
        }
        _ => false,
    };
    for branch in [&txn.success, &txn.failure] {
        let mut earlier: Vec<&TxnOp> = Vec::new();
        for op in branch {
            if let TxnOp::Txn(nested) = op {
                reject_duplicates(nested)?;
            }
            let parts = op.flattened();
            if parts.iter().any(|part| earlier.iter().any(|other| conflicts(part, other))) {
                return Err(Rejection::DuplicateKey);
            }
            earlier.extend(parts);
        }
    }
    Ok(())
}
