//! The key range of a permission: its flags, and how it is displayed.

use clap::Args;
use quorate_kv::auth::ROOT;
use quorate_store::inside::responses::{PermissionKeys, RoleInfo};

use super::auth_client::escape;
use crate::cli::commands::kv::input;
use crate::cli::commands::kv::item::key_text;
use crate::cli::common::{AdminError, CmdResult};

/// The flags that select a key range.
#[derive(Clone, Debug, Args)]
pub(crate) struct KeyFlags {
    /// The key; with --prefix, '' means all keys
    #[arg(value_parser = input::prefix())]
    key: String,
    /// All keys that begin with KEY
    #[arg(long)]
    prefix: bool,
    /// All keys from KEY up to END, exclusive
    #[arg(long, value_name = "END", value_parser = input::key(), conflicts_with = "prefix")]
    to: Option<String>,
    /// KEY and all keys after it
    #[arg(long, conflicts_with_all = ["prefix", "to"])]
    from_key: bool,
}

impl KeyFlags {
    pub(super) fn keys(self) -> CmdResult<PermissionKeys> {
        match self {
            Self { key, prefix: true, .. } => Ok(PermissionKeys::Prefix { prefix: key }),
            Self { key, .. } if key.is_empty() => {
                Err(AdminError::usage("the key is empty; for all keys, add --prefix"))
            }
            Self { key, to: None, from_key: false, .. } => Ok(PermissionKeys::One { key }),
            Self { key, to, .. } => Ok(PermissionKeys::Range { from: key, to }),
        }
    }
}

pub(super) fn keys_query(keys: &PermissionKeys) -> String {
    match keys {
        PermissionKeys::One { key } => format!("key={key}"),
        PermissionKeys::Prefix { prefix } => format!("prefix={prefix}"),
        PermissionKeys::Range { from, to: None } => format!("from={from}"),
        PermissionKeys::Range { from, to: Some(to) } => format!("from={from}&to={to}"),
    }
}

pub(super) fn describe_keys(keys: &PermissionKeys) -> String {
    match keys {
        PermissionKeys::One { key } => format!("the key {}", key_text(key)),
        PermissionKeys::Prefix { prefix } if prefix.is_empty() => "all keys".to_owned(),
        PermissionKeys::Prefix { prefix } => format!("the keys that begin with {}", key_text(prefix)),
        PermissionKeys::Range { from, to: None } => format!("the keys from {} on", key_text(from)),
        PermissionKeys::Range { from, to: Some(to) } => {
            format!("the keys from {} to before {}", key_text(from), key_text(to))
        }
    }
}

pub(super) const ROLE_HEAD: [&str; 3] = ["ROLE", "ACCESS", "TO"];

/// At least one row.
pub(super) fn role_rows(role: &RoleInfo) -> Vec<[String; 3]> {
    let row = |access: &str, keys: &str| [escape(&role.name), access.to_owned(), keys.to_owned()];
    match role.permissions.as_slice() {
        _ if role.name == ROOT => vec![row("all", "all keys, and the administration")],
        [] => vec![row("-", "no keys")],
        permissions => permissions.iter().map(|it| row(&it.access, &describe_keys(&it.keys))).collect(),
    }
}
