//! Removes what wraps a command in the log: its caller, and its idempotency key. The rules for calls check both.

use bytes::Bytes;
use model::log::ModelCommand;
use quorate_kv::auth::{AuthCommand, Caller, PermissionError};
use quorate_kv::{IdempotentCommand, IdempotentResponse};

use super::{auth, commands};

/// `None` if no client sends such a command.
pub(super) fn decode(command: &Bytes, response: &Bytes) -> Option<Vec<ModelCommand>> {
    if PermissionError::from_response(response).is_some() {
        return Some(vec![ModelCommand::Nothing]);
    }
    let (_, command) = Caller::of(command).ok()?;
    if let Ok(command) = AuthCommand::from_command(&command) {
        return auth::decode(command, response).map(|command| vec![command]);
    }
    let Ok(IdempotentCommand { key: _, fingerprint: _, choice: _, write }) = IdempotentCommand::from_command(&command)
    else {
        return commands::decode(&command, response);
    };
    match IdempotentResponse::from_response(response).ok()? {
        IdempotentResponse::First(response) => commands::decode(&write, &response),
        IdempotentResponse::Repeated(_) | IdempotentResponse::Reused(()) | IdempotentResponse::Full(()) => {
            Some(vec![ModelCommand::Nothing])
        }
    }
}
