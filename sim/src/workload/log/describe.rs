//! Commands and responses in a few words, for timelines and violations.

use bytes::Bytes;
use model::api::ByteString;
use model::api::kv::KvRequest;
use model::api::lease::LeaseRequest;
use model::api::settings::SettingsRequest;
use model::log::ModelCommand;
use model::text::list;
use quorate_kv::auth::{AuthCommand, Caller, PermissionError};
use quorate_kv::{IdempotentCommand, IdempotentResponse, KvCommand, KvOutcome, KvResponse};

use super::{auth, cluster, commands, kv};
use crate::applications::library::journal;

pub(crate) fn describe_command(bytes: &Bytes) -> String {
    if let Some(number) = journal::number_of(bytes) {
        return format!("append {number} to the journal");
    }
    let bytes = &Caller::of(bytes).map_or_else(|_| bytes.clone(), |(_, command)| command);
    let described = if let Ok(command) = KvCommand::decode(bytes) {
        describe_kv_command(command)
    } else if let Ok(command) = IdempotentCommand::from_command(bytes) {
        Some(format!("{}, with an idempotency key", describe_command(&command.write)))
    } else {
        AuthCommand::from_command(bytes).ok().and_then(describe_auth_command)
    };
    described.unwrap_or_else(|| format!("the command {}", ByteString::from(bytes)))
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
        Ok(KvOutcome::Ttls(ttls)) => format!(", TTLs {}", list(ttls)),
        Ok(_) => String::new(),
        Err(error) => format!(", {error}"),
    };
    format!("revision {revision}{what}")
}

/// `None` if no client sends such a command.
fn describe_kv_command(command: KvCommand) -> Option<String> {
    Some(match command {
        KvCommand::Init { cluster } => ModelCommand::Init { cluster }.to_string(),
        KvCommand::Put(put) => kv::put(put).to_string(),
        KvCommand::Delete { key, condition } => {
            KvRequest::Remove { key: (&key).into(), condition: condition.map(kv::condition) }.to_string()
        }
        KvCommand::Txn(txn) => kv::txn(txn)?.to_string(),
        KvCommand::Compact { revision } => KvRequest::Compact { revision, physical: false }.to_string(),
        KvCommand::LeaseGrant { id, ttl_s } => LeaseRequest::Grant { id, ttl_s }.to_string(),
        KvCommand::LeaseRevoke { id } => LeaseRequest::Revoke { id }.to_string(),
        KvCommand::LeaseRenew { ids } => LeaseRequest::KeepAlive { ids }.to_string(),
        KvCommand::SetLimits(settings) => SettingsRequest::from(commands::limits(settings)).to_string(),
        KvCommand::SetRetention(retention) => SettingsRequest::from(commands::retention(retention)).to_string(),
        KvCommand::ChangeLimits(change) => commands::limits_change(change).to_string(),
        KvCommand::ChangeRetention(change) => commands::retention_change(change).to_string(),
        KvCommand::SetMembers(registry) => ModelCommand::SetMembers(cluster::registry(registry)?).to_string(),
        KvCommand::RecordFlags(_) => "record a member's flags".to_owned(),
        KvCommand::RecordBackup(_) => "record a backup".to_owned(),
        KvCommand::AddUsage { bytes } => format!("add {bytes} B to the usage"),
        KvCommand::SetVolumeSize { bytes } => format!("set the volume size to {bytes} B"),
        KvCommand::CompleteCutover => "complete the cutover".to_owned(),
        _ => return None,
    })
}

fn describe_auth_command(command: AuthCommand) -> Option<String> {
    match command {
        AuthCommand::Nothing(()) => Some(ModelCommand::Nothing.to_string()),
        command => auth::change(command).map(|change| change.to_string()),
    }
}
