//! What the program can do besides running a node. Most tasks send requests to running nodes.

pub(crate) mod admin;
pub(crate) mod backup;
pub(crate) mod backup_series;
pub(crate) mod bench;
mod data;
mod etcd_files;
mod family;
pub(crate) mod frame;
mod import;
mod insight;
mod joining;
mod lock;
mod manual;
mod new_file;
pub(crate) mod request;
mod rights;
mod status;
mod tls;
mod verify;
