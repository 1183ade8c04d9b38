//! The fuzz targets: one function each, which panics if the code under test violates an invariant.
//!
//! `cargo fuzz run <target>` calls them with libFuzzer's inputs. `tests/e2e/tests/fuzz_corpus.rs` includes this file
//! and calls them with the committed corpus, so that `cargo test` replays what a fuzzer once found.

mod archive;
mod codec;
mod disk;
mod etcd;
mod etcd_files;
mod input;
mod json;
mod kv;
mod log;
mod snapshot;
mod store_file;

pub use archive::archive;
pub use codec::{frame, message};
pub use etcd::etcd_request;
pub use etcd_files::etcd_files;
pub use json::etcd_json;
pub use kv::kv_command;
pub use log::log_recovery;
pub use snapshot::snapshot;
pub use store_file::store_file;

/// The body of a target.
pub type Target = fn(&[u8]);

/// Every target, by the name of its folder in `corpus/`.
pub const TARGETS: [(&str, Target); 10] = [
    ("frame", frame),
    ("message", message),
    ("log_recovery", log_recovery),
    ("snapshot", snapshot),
    ("archive", archive),
    ("store_file", store_file),
    ("kv_command", kv_command),
    ("etcd_request", etcd_request),
    ("etcd_json", etcd_json),
    ("etcd_files", etcd_files),
];
