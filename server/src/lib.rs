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
mod config;
mod grpc;
mod http;
mod list;
mod memory;
mod metrics;
mod origin;
mod percent;
mod program;
mod recorder;
mod rest;
mod serve;
mod service;
mod signals;
mod task;
pub mod telemetry;
mod terminal;
mod units;
mod url;

pub use address::{Address, AddressError};
pub use cli::{Command, warn_of_unknown_variables};
pub use client::Endpoints;
pub use config::{ConfigError, LogFormat, LogLevel, ServerConfig};
pub use grpc::{admit_reserved, etcd, etcd_within};
pub use program::main;
pub use rest::{app, app_within, dialect, problem};
pub use serve::{ServeError, serve};
pub use service::Budgets;
pub use signals::{interrupted, interrupted_again};
pub use task::admin::ready;
pub use task::backup::{BackupError, back_up, restore_from};
pub use task::bench::{Bench, BenchError};
pub use task::frame::AdminError;
pub use task::request::Request;
