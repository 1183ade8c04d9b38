//! The subcommands of the binary. Most of them send requests to running nodes.

mod admin;
pub(crate) mod archive;
mod atomic_file;
mod auth;
pub(crate) mod backup;
mod backup_file;
pub(crate) mod backup_rotation;
pub(crate) mod bench;
mod diagnostics;
mod import;
pub(crate) mod inspect;
mod kv;
mod lock;
mod maintenance;
mod manual;
mod member_wait;
mod migrate;
mod process_tree;
pub(crate) mod ready;
mod repair;
mod repair_report;
pub(crate) mod request;
pub(crate) mod restore;
mod revert;
mod status;
mod tls;
mod verify;
