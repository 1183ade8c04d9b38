//! A put that a [`Command`](crate::Command) cannot say: of any bytes, or with a lease.

use bytes::Bytes;

use quorate_core::{Context, StateMut};

use crate::lease::{self, expiry};
use crate::mvcc::history;
use crate::mvcc::write::{NewValue, WriteTxn};
use crate::rows::RevisionCounter;
use crate::{Condition, KEY_BYTES_MAX, KvError};

/// Sets a key if a condition holds. A new lease is granted in the same step, so none is left over if the condition does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Put {
    /// The key.
    pub key: Bytes,
    /// Its new value: any bytes.
    pub value: Bytes,
    /// What must hold of the key; `None`: nothing.
    pub condition: Option<Condition>,
    /// The lease to attach it to; 0: none.
    pub lease: i64,
    /// If it is not 0, that lease is a new one, with this time to live in seconds.
    pub ttl_s: i64,
}

impl Put {
    /// Returns the `create_revision` and the `version` of the key; or its `mod_revision`, if the condition does not hold.
    pub(crate) fn apply(
        self,
        context: &Context,
        current: RevisionCounter,
        state: &mut dyn StateMut,
    ) -> Result<Result<(u64, u64), Option<u64>>, KvError> {
        let Self { key, value, condition, lease, ttl_s } = self;
        if key.is_empty() || key.len() > KEY_BYTES_MAX {
            return Err(if key.is_empty() { KvError::EmptyKey } else { KvError::KeyTooLong });
        }
        let mod_revision = history::current(state, &key).map(|record| record.at.main);
        if condition.is_some_and(|condition| !condition.holds(mod_revision)) {
            return Ok(Err(mod_revision));
        }
        if ttl_s != 0 {
            expiry::grant(state, context, lease, ttl_s)?;
        } else if lease != 0 && lease::lease(state, lease).is_none() {
            return Err(KvError::LeaseNotFound);
        }
        let (record, _) =
            WriteTxn::new(state, current).put(&key, NewValue { value: value.into(), lease, is_json: false });
        Ok(Ok((record.create_revision, record.version)))
    }
}
