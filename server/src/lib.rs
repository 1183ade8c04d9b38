//! The Quorate server as a library: the client APIs as a router, the command line as a configuration, and logging.
//!
//! ```text
//! argv, environment ──Command::parse──▶ ServerConfig ──serve──▶ listeners, node, router, signals
//!
//! request ──▶ app(node, limits): axum::Router ──▶ Node::write / Node::read ──▶ response or problem+json
//! ```
//!
//! Embed or test [`app`], which needs no socket. [`etcd`] is the subset that serves etcd's API. The `quorate` binary
//! runs [`serve()`], which adds memory limits, timeouts for slow clients, and origin checks for browsers. Code that
//! serves [`app`] in another way must provide these itself.
//!
//! ```
//! use quorate_server::ServerConfig;
//!
//! let config = ServerConfig::parse(["quorate", "-name", "n1", "-api-addr", ":8080"])?;
//! assert_eq!(config.api_listen()[0].to_string(), "0.0.0.0:8080");
//! # Ok::<(), quorate_server::ConfigError>(())
//! ```

mod api;
mod cli;
mod client;
mod compat;
mod config;
mod daemon;
mod http;
mod migration;
mod observability;
mod service;
mod sync;
mod util;

pub use api::etcd::{admit_reserved, etcd};
pub use api::rest::dialect;
pub use api::{app, app_with_options, app_with_seal, problem};
pub use cli::commands::admin::ready;
pub use cli::commands::backup::{BackupError, back_up};
pub use cli::commands::bench::{Bench, BenchError};
pub use cli::commands::request::Request;
pub use cli::commands::restore::restore_from;
pub use cli::common::AdminError;
pub use cli::run::main;
pub use cli::{Command, warn_of_unknown_variables};
pub use client::Endpoints;
#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use compat::*;
pub use config::{ConfigError, LogFormat, LogLevel, ServerConfig};
pub use daemon::signals::{interrupted, interrupted_again};
pub use daemon::{ServeError, serve};
#[doc(hidden)]
pub use migration::Migration;
pub use observability::logging;
#[doc(hidden)]
pub use service::EtcdSeal;
pub use service::{Budgets, InitialSettings, StoreOptions};
pub use util::address::{Address, AddressError};
