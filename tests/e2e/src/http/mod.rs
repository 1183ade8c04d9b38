//! HTTP/1.1 over loopback.
//!
//! Use [`Client`], unless the test is about the connection or its bytes: a request that is malformed, stalled or
//! abandoned. Such a test writes a [`request`] to a socket from [`connect`], and calls [`Response::read`].

mod client;
mod raw;
mod response;

pub use client::{Client, SendError, get};
pub use raw::{connect, localhost, request, with_header};
pub use response::Response;
