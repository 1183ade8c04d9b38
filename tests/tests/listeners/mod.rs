//! The addresses for clients: their TLS, and what one address of a client can take from the others.

mod authority;
mod client;
mod overload;
mod tls;
