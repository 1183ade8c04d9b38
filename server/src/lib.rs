//! The `quorate` binary as a library: its flags, its commands, its logging, and the process around a [`quorate_store`].
//!
//! ```text
//! argv, environment ──parse──▶ ServerConfig ──builder──▶ quorate_store::Builder ──start──▶ quorate_store::Store
//! ```
//!
//! A program that embeds the store needs this crate only to accept the server's flags: see [`ServerConfig::builder`].
//! The binary runs [`serve()`], which adds signal handlers and readiness notification.
//!
//! ```
//! use quorate_server::ServerConfig;
//!
//! let config = ServerConfig::parse(["quorate", "-name", "n1", "-api-addr", ":8080"])?;
//! assert_eq!(config.api_listen()[0].to_string(), "0.0.0.0:8080");
//! # Ok::<(), quorate_server::ConfigError>(())
//! ```

mod archive_flags;
mod audit_log;
mod cli;
mod client;
mod compat;
mod config;
mod daemon;
mod duration;
mod escape;
mod lines;
pub mod logging;
mod new_password;
mod output;
mod terminal;

pub use cli::commands::backup::{BackupError, back_up};
pub use cli::commands::bench::{Bench, BenchError};
pub use cli::commands::ready::ready;
pub use cli::commands::request::Request;
pub use cli::commands::restore::restore_from;
pub use cli::common::AdminError;
pub use cli::run::main;
pub use cli::{Invocation, warn_of_unknown_variables};
pub use client::Endpoints;
#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use compat::*;
pub use config::{ConfigError, LogFormat, LogLevel, ServerConfig};
pub use daemon::signals::{interrupted, interrupted_again};
pub use daemon::{ServeError, serve};
pub use quorate_store::api::{Address, AddressError, admit_reserved, app, dialect, etcd, problem};

/// What `--version` prints after the name.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (commit ", env!("BUILD_COMMIT"), ")");
