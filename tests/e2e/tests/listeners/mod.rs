//! The client listeners: TLS, and per-IP limits under overload.

mod authority;
mod client;
mod overload;
mod tls;
