//! What the program can do besides running a node. Most tasks send requests to running nodes.

pub(crate) mod admin;
pub(crate) mod backup;
pub(crate) mod bench;
mod etcd_files;
mod import;
mod new_file;
pub(crate) mod request;
