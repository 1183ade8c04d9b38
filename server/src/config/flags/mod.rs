//! The flags.

pub(crate) mod auth;
pub(crate) mod environment;
pub(crate) mod go;
pub(crate) mod node;
pub(crate) mod parser;
pub(crate) mod security;
