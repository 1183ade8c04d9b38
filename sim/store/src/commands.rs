//! The store's commands and responses in the log of a run: their text for the timeline, and the TTLs in them.

use quorate::Bytes;
use quorate_kv::api::{Compare, Operand, Request, RequestOp, TxnRequest};
use quorate_kv::{IdempotentCommand, IdempotentResponse, KvCommand, KvOutcome, KvResponse};

/// Deleting this key is a write that changes nothing.
pub(crate) const ABSENT_KEY: &[u8] = b"\0quorate-store-sim";

/// The TTL of the lease that a command grants, in seconds.
pub(crate) fn granted_ttl_s(command: &Bytes) -> Option<u64> {
    let ttl_s = match KvCommand::decode(&unwrap_write(command)).ok()? {
        KvCommand::LeaseGrant { ttl_s, .. } => ttl_s,
        KvCommand::Put(put) => put.ttl_s,
        _ => return None,
    };
    u64::try_from(ttl_s).ok().filter(|ttl_s| *ttl_s > 0)
}

pub(crate) fn describe(command: &Bytes) -> String {
    match KvCommand::decode(&unwrap_write(command)) {
        Ok(KvCommand::Put(put)) => request(&Request::Put(put.request)),
        Ok(KvCommand::Txn(txn)) => transaction(&txn),
        Ok(KvCommand::LeaseGrant { id, ttl_s }) => format!("grant lease {id:x} for {ttl_s} s"),
        Ok(KvCommand::LeaseRenew { ids }) => {
            format!("renew leases {}", Vec::from_iter(ids.iter().map(|id| format!("{id:x}"))).join(", "))
        }
        Ok(KvCommand::LeaseRevoke { id }) => format!("revoke lease {id:x}"),
        Ok(KvCommand::Delete { key, .. }) => format!("delete {}", text(&key)),
        Ok(KvCommand::Compact { revision }) => format!("compact to revision {revision}"),
        Ok(KvCommand::Init { cluster }) => format!("start the history of cluster {cluster:016x}"),
        Ok(KvCommand::SetRetention(_) | KvCommand::ChangeRetention(_)) => "set the retention".to_owned(),
        Ok(KvCommand::SetLimits(_) | KvCommand::ChangeLimits(_)) => "set the limits".to_owned(),
        Ok(KvCommand::SetMembers(_)) => "set the member registry".to_owned(),
        Ok(KvCommand::RecordFlags(_)) => "record a member's flags".to_owned(),
        Ok(_) | Err(_) => format!("a command of {} B", command.len()),
    }
}

pub(crate) fn describe_response(response: &Bytes) -> String {
    let first = match IdempotentResponse::from_response(response) {
        Ok(IdempotentResponse::First(first)) => first,
        Ok(IdempotentResponse::Repeated(_)) => return "a retry, already applied".to_owned(),
        Ok(_) | Err(_) => response.clone(),
    };
    match KvResponse::decode(&first) {
        Ok(KvResponse { revision, outcome: Ok(KvOutcome::Txn(txn)) }) if !txn.succeeded => {
            format!("a comparison fails, revision {revision}")
        }
        Ok(KvResponse { revision, outcome: Ok(_) }) => format!("revision {revision}"),
        Ok(KvResponse { outcome: Err(error), .. }) => error.to_string(),
        Err(_) => format!("a response of {} B", response.len()),
    }
}

/// Removes the idempotency key that a remote client adds.
fn unwrap_write(command: &Bytes) -> Bytes {
    IdempotentCommand::from_command(command).map_or_else(|_| command.clone(), |wrapped| wrapped.write)
}

fn transaction(txn: &TxnRequest) -> String {
    let ops = |ops: &[RequestOp]| Vec::from_iter(ops.iter().flat_map(|op| &op.request).map(request)).join(", ");
    let when = Vec::from_iter(txn.compare.iter().map(comparison)).join(" and ");
    match (when.is_empty(), txn.failure.is_empty()) {
        (true, _) => ops(&txn.success),
        (false, true) => format!("if {when} then {}", ops(&txn.success)),
        (false, false) => format!("if {when} then {} else {}", ops(&txn.success), ops(&txn.failure)),
    }
}

fn request(request: &Request) -> String {
    let keys = |key: &Bytes, end: &Bytes| if end.is_empty() { text(key) } else { text(key) + ".." + &text(end) };
    match request {
        Request::Range(get) => format!("get {}", keys(&get.key, &get.range_end)),
        Request::Put(put) if put.lease == 0 => format!("put {} = {}", text(&put.key), text(&put.value)),
        Request::Put(put) => format!("put {} = {} with lease {:x}", text(&put.key), text(&put.value), put.lease),
        Request::DeleteRange(delete) if delete.key == ABSENT_KEY => "probe write".to_owned(),
        Request::DeleteRange(delete) => format!("delete {}", keys(&delete.key, &delete.range_end)),
        Request::Txn(txn) => format!("({})", transaction(txn)),
    }
}

fn comparison(compare: &Compare) -> String {
    let (target, operand) = match &compare.operand {
        Some(Operand::Version(version)) => ("version", version.to_string()),
        Some(Operand::CreateRevision(revision)) => ("create_revision", revision.to_string()),
        Some(Operand::ModRevision(revision)) => ("mod_revision", revision.to_string()),
        Some(Operand::Value(value)) => ("value", text(value)),
        Some(Operand::Lease(lease)) => ("lease", format!("{lease:x}")),
        None => ("version", "0".to_owned()),
    };
    let sign = usize::try_from(compare.result).ok().and_then(|result| ["=", ">", "<", "!="].get(result));
    format!("{target}({}) {} {operand}", text(&compare.key), sign.unwrap_or(&"?"))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).replace(char::is_control, "\u{fffd}")
}
