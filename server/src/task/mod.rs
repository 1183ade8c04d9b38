//! What the program can do besides running a node. Most tasks send requests to running nodes.

pub(crate) mod admin;
pub(crate) mod backup;
pub(crate) mod backup_series;
pub(crate) mod bench;
mod etcd_files;
#[allow(dead_code, unused_imports, reason = "commands that use all of it follow")]
pub(crate) mod frame;
mod import;
mod insight;
mod manual;
mod new_file;
pub(crate) mod request;
mod status;
