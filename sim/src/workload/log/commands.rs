//! Decodes a command of the log.

use bytes::Bytes;
use model::log::Command;
use quorate_kv::{KvCommand, KvResponse};

/// `None` if no client sends such a command.
pub(super) fn decode(command: &Bytes, response: &Bytes) -> Option<Vec<Command>> {
    let command = KvCommand::decode(command).ok()?;
    let _response = KvResponse::decode_for(&command, response).ok()?;
    Some(match command {
        KvCommand::Init { cluster } => vec![Command::Init { cluster }],
        // Keys and transactions.

        // Leases.

        // Settings and members.
        KvCommand::RecordBackup(_) | KvCommand::AddUsage { .. } => vec![Command::Nothing],
        _ => return None,
    })
}
