//! The Quorate server as a library: the REST API as a router, the command line as a configuration, logs.
//!
//! ```text
//! argv, environment ──Command::parse──▶ ServerConfig ──serve──▶ listeners, node, router, signals
//!
//! request ──▶ app(node, limits): axum::Router ──▶ Node::write / Node::read ──▶ response or problem+json
//! ```
//!
//! [`app`] is what to embed or to test: it needs no socket. [`etcd`] is only that part of it which speaks etcd's API. [`serve()`] is what the
//! `quorate` binary runs; it also limits how much memory clients use, how slow they may be, and what browsers may ask. Code that serves [`app`]
//! in another way has to do this itself.
//!
//! ```
//! use quorate_server::ServerConfig;
//!
//! let config = ServerConfig::parse(["quorate", "-name", "n1", "-api-addr", ":8080"])?;
//! assert_eq!(config.api_listen()[0].to_string(), "0.0.0.0:8080");
//! # Ok::<(), quorate_server::ConfigError>(())
//! ```

mod address;
mod cli;
mod client;
mod comma_list;
mod commands;
mod config;
mod daemon;
mod etcd;
mod http;
pub mod logging;
mod memory;
mod metrics;
mod origin;
mod percent;
mod request_log;
mod rest;
mod run;
mod service;
mod signals;
mod terminal;
mod units;
mod url;

pub use address::{Address, AddressError};
pub use cli::{Command, warn_of_unknown_variables};
pub use client::Endpoints;
pub use commands::admin::ready;
pub use commands::backup::{BackupError, back_up, restore_from};
pub use commands::bench::{Bench, BenchError};
pub use commands::common::AdminError;
pub use commands::request::Request;
pub use config::{ConfigError, LogFormat, LogLevel, ServerConfig};
pub use daemon::{ServeError, serve};
pub use etcd::{admit_reserved, etcd, etcd_with_budgets};
pub use rest::{app, app_with_budgets, dialect, problem};
pub use run::main;
pub use service::Budgets;
pub use signals::{interrupted, interrupted_again};
