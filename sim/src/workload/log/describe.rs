//! Commands and responses in a few words, for timelines and violations.

use bytes::Bytes;
use model::api::ByteString;
use quorate_kv::auth::{AuthCommand, Caller, PermissionError};
use quorate_kv::{Condition, IdempotentCommand, IdempotentResponse, KvCommand, KvOutcome, KvResponse};

use super::kv;
use crate::applications::library::journal;

pub(crate) fn describe_command(bytes: &Bytes) -> String {
    if let Some(number) = journal::number_of(bytes) {
        return format!("append {number} to the journal");
    }
    let bytes = &Caller::of(bytes).map_or_else(|_| bytes.clone(), |(_, command)| command);
    let only_if = |condition: Option<Condition>| condition.map_or_else(String::new, |it| format!(" if it is {it}"));
    match KvCommand::decode(bytes) {
        Ok(KvCommand::Put(put)) => {
            let [key, value] = [&put.request.key, &put.request.value].map(ByteString::from);
            let lease = if put.request.lease == 0 { String::new() } else { format!(" (lease {})", put.request.lease) };
            format!("put {key:?}={value:?}{lease}{}", only_if(put.condition))
        }
        Ok(KvCommand::Delete { key, condition }) => {
            format!("delete {:?}{}", ByteString::from(&key), only_if(condition))
        }
        Ok(KvCommand::Txn(txn)) => kv::txn(txn).map_or_else(|| "an invalid txn".to_owned(), |txn| format!("{txn:?}")),
        Ok(command) => format!("{command:?}"),
        Err(_) => match (IdempotentCommand::from_command(bytes), AuthCommand::from_command(bytes)) {
            (Ok(command), _) => format!("{}, with an idempotency key", describe_command(&command.write)),
            (_, Ok(command)) => format!("{command:?}"),
            _ => format!("a command of {} B", bytes.len()),
        },
    }
}

pub(crate) fn describe_response(bytes: &Bytes) -> String {
    if let Some(error) = PermissionError::from_response(bytes) {
        return error.to_string();
    }
    let Ok(KvResponse { revision, outcome }) = KvResponse::decode(bytes) else {
        return match IdempotentResponse::from_response(bytes) {
            Ok(IdempotentResponse::First(response)) => describe_response(&response),
            Ok(IdempotentResponse::Repeated(_)) => "the cached response".to_owned(),
            _ => format!("a response of {} B", bytes.len()),
        };
    };
    let what = match outcome {
        Ok(KvOutcome::Put { create_revision: created @ 1.., version, .. }) => {
            format!(", created at {created}, version {version}")
        }
        Ok(KvOutcome::Delete { deleted: false } | KvOutcome::ConditionFailed { mod_revision: None }) => {
            ", no such key".to_owned()
        }
        Ok(KvOutcome::ConditionFailed { mod_revision: Some(at) }) => format!(", the key is at {at}"),
        Ok(KvOutcome::Txn(txn)) => if txn.succeeded { ", succeeded" } else { ", failed" }.to_owned(),
        Ok(KvOutcome::Ttls(ttls)) => format!(", TTLs {ttls:?}"),
        Ok(_) => String::new(),
        Err(error) => format!(", {error}"),
    };
    format!("revision {revision}{what}")
}
