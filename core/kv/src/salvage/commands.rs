//! What a replay of the WAL must know about encoded commands.

use bytes::Bytes;

use crate::api::{Compare, Operand, Request, TxnRequest};
use crate::auth::{AuthCommand, Caller};
use crate::mvcc::history::CHANGE;
use crate::rows::RECORD;
use crate::{IdempotentCommand, KeyRange, KvCommand};

/// Whether the changes of a command may depend on the value of a row that it has read. A client's value affects only
/// the response, unless it is compared, or the response is cached.
pub fn depends_on(command: &Bytes, row: &[u8]) -> bool {
    let Ok((_, command)) = Caller::of(command) else { return true };
    if !matches!(row.first(), Some(&(RECORD | CHANGE))) || IdempotentCommand::matches(&command) {
        return true;
    }
    matches!(KvCommand::decode(&command), Ok(KvCommand::Txn(txn)) if compares_values(&txn))
}

/// Names a command and the keys that it may change, but no value.
pub fn describe(command: &Bytes) -> String {
    let mut command = Caller::of(command).map_or_else(|_| command.clone(), |(_, command)| command);
    if AuthCommand::matches(&command) {
        return "a change of users, roles or authentication".to_owned();
    }
    if IdempotentCommand::matches(&command)
        && let Ok(idempotent) = IdempotentCommand::from_command(&command)
    {
        command = idempotent.write;
    }
    match KvCommand::decode(&command) {
        Ok(KvCommand::Put(put)) => format!("put {}", quoted(&put.request.key)),
        Ok(KvCommand::Delete { key, .. }) => format!("delete {}", quoted(&key)),
        Ok(KvCommand::Txn(txn)) => format!("a transaction with [{}]", writes_of(&txn).join(", ")),
        Ok(KvCommand::Compact { revision }) => format!("compact to revision {revision}"),
        Ok(KvCommand::LeaseGrant { id, .. }) => format!("grant lease {id:016x}"),
        Ok(KvCommand::LeaseRevoke { id }) => format!("revoke lease {id:016x}"),
        Ok(KvCommand::LeaseRenew { .. }) => "renew leases".to_owned(),
        Ok(
            KvCommand::SetLimits(_)
            | KvCommand::SetRetention(_)
            | KvCommand::ChangeLimits(_)
            | KvCommand::ChangeRetention(_),
        ) => "a change of the quota or the retention".to_owned(),
        Ok(_) | Err(_) => "an internal command".to_owned(),
    }
}

fn requests(txn: &TxnRequest) -> impl Iterator<Item = &Request> {
    txn.success.iter().chain(&txn.failure).filter_map(|op| op.request.as_ref())
}

fn compares_values(txn: &TxnRequest) -> bool {
    let is_on_value = |it: &Compare| matches!(it.operand, Some(Operand::Value(_)));
    txn.compare.iter().any(is_on_value) || requests(txn).any(|it| matches!(it, Request::Txn(it) if compares_values(it)))
}

/// The writes of both branches.
fn writes_of(txn: &TxnRequest) -> Vec<String> {
    let writes = requests(txn).flat_map(|request| match request {
        Request::Range(_) => Vec::new(),
        Request::Put(put) => vec![format!("put {}", quoted(&put.key))],
        Request::DeleteRange(delete) => vec![match KeyRange::new(&delete.key, &delete.range_end) {
            KeyRange::Between(first, end) => format!("delete from {} to {}", quoted(&first), quoted(&end)),
            KeyRange::From(first) => format!("delete from {} on", quoted(&first)),
            _ => format!("delete {}", quoted(&delete.key)),
        }],
        Request::Txn(nested) => writes_of(nested),
    });
    writes.collect()
}

fn quoted(key: &[u8]) -> String {
    format!("\"{}\"", key.escape_ascii())
}
