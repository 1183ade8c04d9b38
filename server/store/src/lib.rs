//! A replicated key-value store that runs inside your program: etcd's data model, with watches, leases, locks and
//! elections, and no second program to operate.
//!
//! Each process of your service starts a node and gets a [`Store`]. Every node accepts every request. Other programs
//! get the same handle from [`Store::connect`], which also works with etcd.
//!
//! ```
//! use quorate_store::{NodeConfig, Store};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let mut stores = Vec::new();
//!     for node in NodeConfig::local_cluster(3)? {
//!         stores.push(Store::builder(node).start().await?);
//!     }
//!     stores[0].put("greeting", "hello").await?;
//!     let entry = stores[2].get("greeting").await?.ok_or("no greeting")?;
//!     assert_eq!(entry.value, "hello");
//!     Ok(())
//! }
//! ```
//!
//! ```text
//!   your code ──► Store ─────────────────┐
//!                                        ├──► service ──► Raft node ◄──► the nodes of your other processes
//!   clients ──► REST, etcd's API, /ui ───┘                    │
//!               (only with Builder::serve)              data directory
//! ```
//!
//! | to | use |
//! |---|---|
//! | start and stop a node | [`Builder`], [`Store::stop`] |
//! | connect to a cluster | [`Store::connect`] |
//! | read and write | [`Store::get`], [`Store::put`], [`Store::update`], [`Store::range`], [`Store::txn`] |
//! | follow changes | [`Store::mirror`], [`Store::get_and_watch`], [`Store::watch_revisions`] |
//! | let keys expire, or tie them to the life of a process | [`Store::put_with_ttl`], [`Store::lease`] |
//! | spawn, wait and tell the time | [`Store::spawn_task`], [`Store::sleep`], [`Store::cluster_time`] |
//! | run work on one node at a time | [`Store::lock`], [`Store::campaign`], [`Store::while_leader`] |
//! | operate the cluster | [`Store::status`], [`Store::add_member`], [`Store::backup`], [`Store::metrics`] |
//!
//! Reads are linearizable, and a write is durable on a quorum when it returns. An [`Error`] says whether a write may
//! have been applied. The store logs through `tracing`. It installs no logger and no signal handler, and never exits
//! the process.
//!
//! Code that waits only through the [`Store`] also runs in the deterministic simulator: see `quorate-store-sim`.
//!
//! # Cargo features
//!
//! All but `backup` are enabled by default. A node whose settings need a missing feature does not start.
//!
//! | feature | enables |
//! |---|---|
//! | `embedded` | a node in this process: [`Store::builder`] |
//! | `client` | [`Store::connect`]. Alone, it compiles neither Raft nor the storage engine |
//! | `api` | the REST API, etcd's API and the web UI: [`Builder::serve`]. It includes `embedded` and `tls` |
//! | `tls` | [`NodeConfig::peer_tls`], and `https://` endpoints |
//! | `backup` | [`NodeConfig::backup_to`] |

#[cfg(not(any(feature = "embedded", feature = "client")))]
compile_error!("enable the feature `embedded` of quorate-store to run a node, or `client` to connect to a cluster");

#[cfg(feature = "api")]
pub mod api;
#[cfg(feature = "embedded")]
mod builder;
#[cfg(feature = "client")]
mod client;
#[cfg(feature = "api")]
mod compat;
mod handle;
#[cfg(feature = "api")]
mod http;
#[cfg(feature = "embedded")]
mod lifecycle;
#[cfg(any(feature = "api", feature = "client"))]
#[doc(hidden)]
#[allow(missing_docs, reason = "they are etcd's, and only for Quorate's other crates")]
pub mod messages;
#[cfg(feature = "embedded")]
mod migration;
#[cfg(feature = "embedded")]
#[cfg_attr(not(feature = "api"), allow(dead_code, reason = "the APIs feed and read most of it"))]
mod observability;
#[cfg_attr(not(feature = "embedded"), path = "runtime/without_embedded.rs")]
mod runtime;
#[cfg(feature = "embedded")]
#[allow(missing_docs, reason = "its only public items are for Quorate's other crates")]
#[cfg_attr(not(feature = "api"), allow(dead_code, unused_imports, reason = "only the APIs use all operations"))]
mod service;
#[cfg(feature = "embedded")]
mod sync;
#[cfg_attr(not(feature = "embedded"), allow(dead_code, reason = "a client uses only those of the handle"))]
mod tuning;
#[cfg_attr(not(feature = "embedded"), allow(dead_code, reason = "a client uses only a few"))]
mod util;

#[cfg(not(feature = "embedded"))]
pub use bytes::Bytes;
#[cfg(feature = "embedded")]
pub use quorate::{
    BackupConfig, Bytes, ClusterStatus, Fence, Health, InitialState, MemberError, NewMember, NodeConfig, NodeId,
    PeerMode, PeerToken, Reason, RestoreError, Restored, StartError, StopError, Storage, Timing, TlsFiles,
};
#[cfg(not(feature = "embedded"))]
pub use quorate_core::wire::Reason;
pub use quorate_kv::Retention;

#[cfg(feature = "embedded")]
pub use self::builder::Builder;
#[cfg(feature = "client")]
pub use self::client::Connect;
#[cfg(feature = "embedded")]
pub use self::handle::restore;
pub use self::handle::{
    Change, Changes, Compare, Entry, Error, Event, IntoValue, Json, Lease, LeaseId, LeaseInfo, Listing, Lock, Mirror,
    MirrorState, Op, Range, RangeResult, RevisionWatch, Scan, Store, Task, TaskError, Txn, TxnResult, Update, Updated,
    Watch,
};
#[cfg(not(feature = "embedded"))]
pub use self::runtime::StopError;

/// For Quorate's other crates. It may change in any release.
#[cfg(feature = "embedded")]
#[doc(hidden)]
pub mod inside {
    #[cfg(feature = "client")]
    pub use crate::client::{ClientStream, Dialer};
    pub use crate::handle::{Instance, Observation, attach};
    #[cfg(feature = "api")]
    pub use crate::http::{ByteStream, StreamServer};
    #[cfg(feature = "api")]
    pub use crate::lifecycle::listeners::{Endpoint, ListenerConfig, ListenerKind, ListenerTls};
    pub use crate::lifecycle::{BindError, Bound, DirectoryReport, LocalChecks, Settings, node_files_in};
    #[cfg(feature = "api")]
    pub use crate::messages as etcd_messages;
    pub use crate::migration::Migration;
    pub use crate::observability::log_level::{LogLevelControl, register_log_level};
    pub use crate::service::memory::{LIMIT_MIB_MIN, default_limit as default_memory_limit, scale_to_memory};
    pub use crate::service::{
        AuditEvent, Auditor, Budgets, CachingKv, EtcdSeal, InitialSettings, RootPassword, StoreOptions,
    };
    pub use crate::tuning::knobs;
    pub use crate::util::name::{NAME_RULE, is_name};
    pub use crate::util::version::ETCD_VERSION;

    /// What the REST API sends, which the command line reads.
    #[cfg(feature = "api")]
    pub mod responses {
        pub use crate::api::rest::auth::LoginResponse;
        pub use crate::api::rest::auth::roles::{PermissionInfo, PermissionKeys, RoleInfo, RolesResponse};
        pub use crate::api::rest::auth::users::{UserInfo, UsersResponse};
        pub use crate::api::rest::cluster::{ChangedMember, NodeJson, NodesResponse};
        pub use crate::api::rest::diagnostics::{
            ClientsResponse, LogLevelResponse, SlowResponse, UsageResponse, UsageRow,
        };
        pub use crate::api::rest::health::ScrubResponse;
        pub use crate::api::rest::item::{KvJson, lease_id};
        pub use crate::api::rest::kv::DeleteJson;
        pub use crate::service::{
            ArchiveStatus, BackupStatus, ClientRates, ClusterHealth, HealthStatus, MemberHealth, PhaseTime,
            RevisionWriter, Safety, ScrubStatus, SlowRequest, UnknownWriter,
        };
        pub use crate::util::units::lease_text;
    }

    /// Parsers and formatters.
    pub mod util {
        pub use crate::util::{address, comma_list, percent, socket_url, units, url};
    }
}
