//! Checks what clients of etcd's API observed: transactions, MVCC reads, watches and leases.
//!
//! ```text
//!  committed log ──► responses: a model applies it ──┬──► attribution   a write's response is that of its command
//!                               │                    ├──► order         revisions respect real-time order
//!                               ▼                    └──► leases        no lease expires early or late
//!                  Store: the keys at every revision ┬──► reads         a read returns the keys at its revision
//!                                                    └──► watches       every event is delivered once, in order
//! ```
//!
//! The contract is that of etcd's documentation and robustness tests (`tests/robustness/validate`). The model
//! implements it independently and shares no code with the product.

pub mod attribution;
pub mod leases;
pub mod order;
pub mod reads;
pub mod request;
pub mod responses;
mod retention;
pub mod store;
pub mod watches;

use std::fmt;

use crate::log_order::Entry;
use request::{Range, RangeResult, Write, WriteResponse};
use watches::Watch;

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::etcd_modules::*;

/// A command in the log, with the state machine's response.
pub type Logged = Entry<Write, WriteResponse>;

/// One operation of one client.
pub type Operation = crate::history::Operation<Op, Outcome>;

/// A client request.
#[derive(Clone, Debug)]
pub enum Op {
    /// A write.
    Write(Write),
    /// A range read: one page, or all pages at the revision of the first.
    Read {
        /// The first request.
        range: Range,
        /// Whether a stale read is acceptable.
        stale: bool,
    },
    /// A watch.
    Watch(Watch),
}

/// The outcome of an operation, as its client sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    /// The write took effect, with this response.
    Written(WriteResponse),
    /// The write was rejected for its content: it changed nothing, and a retry would change nothing.
    Refused(String),
    /// The pages of a read, in order.
    Read(Vec<Page>),
    /// The client closed the watch after this many messages. They are in the [operation](Watch::told).
    Watched(usize),
    /// A write had no effect and never will have; or a read failed.
    NotApplied,
    /// A write may take effect at any time after its invocation, or never.
    #[default]
    Unknown,
}

/// One request of a read, and its response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The request.
    pub range: Range,
    /// The keys, or an error.
    pub found: Result<RangeResult, String>,
}

impl Op {
    /// Whether the operation may change the store.
    pub fn is_write(&self) -> bool {
        matches!(self, Self::Write(_))
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Write(write) => write!(f, "{write}"),
            Self::Read { range, stale } => write!(f, "{}{range}", if *stale { "stale " } else { "" }),
            Self::Watch(watch) => write!(f, "{watch}"),
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Written(response) => write!(f, "{response}"),
            Self::Refused(why) => write!(f, "refused: {why}"),
            Self::Read(pages) => pages.iter().try_for_each(|page| match &page.found {
                Ok(found) => write!(f, "{found}; "),
                Err(why) => write!(f, "refused: {why}"),
            }),
            Self::Watched(messages) => write!(f, "{messages} messages"),
            Self::NotApplied => f.write_str("not applied"),
            Self::Unknown => f.write_str("unknown"),
        }
    }
}
