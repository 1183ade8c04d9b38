//! A node's native flags and their environment variables, validated into a [`ServerConfig`](super::ServerConfig).

pub(crate) mod auth;
mod backup;
pub(crate) mod environment;
pub(crate) mod go;
pub(crate) mod node;
pub(crate) mod parser;
pub(crate) mod security;
