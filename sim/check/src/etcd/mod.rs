//! Checks what clients of etcd's API saw of a store: its transactions, its history, its watches and its leases.
//!
//! ```text
//!  the committed log ──► answers: a model carries it out ──┬──► attribution   every answer to a write is that of its command in the log
//!                                     │                    ├──► order         nobody sees an older state than others have seen before
//!                                     ▼                    └──► leases        nothing expires early, or late
//!                        Store: the keys at every revision ┬──► reads         a read shows the keys at its revision
//!                                                          └──► watches       a watch tells every change once, in order
//! ```
//!
//! The contract is that of etcd's documentation and of its robustness tests (`tests/robustness/validate`). This is another reading of it than
//! the product's: nothing here is shared with that.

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
use request::{Found, Range, Write, WriteResponse};
use watches::Watch;

/// A command of the log, with what the machine answered.
pub type Logged = Entry<Write, WriteResponse>;

/// One operation of one client.
pub type Operation = crate::history::Operation<Op, Outcome>;

/// What a client asks for.
#[derive(Clone, Debug)]
pub enum Op {
    /// A change of the store.
    Write(Write),
    /// Keys: of one request, or of as many as it takes to get all of them, at the revision of the first one.
    Read {
        /// The first request.
        range: Range,
        /// Whether an old state will do.
        stale: bool,
    },
    /// To be told of changes.
    Watch(Watch),
}

/// What a client learns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    /// The write took effect, and this was the answer.
    Written(WriteResponse),
    /// The write was refused for what it says: it changed nothing, and would change nothing the next time.
    Refused(String),
    /// The answers to a read, one page after the other.
    Read(Vec<Page>),
    /// The watch ended as the client wanted, after so many messages. What they said is in the [operation](Watch::told).
    Watched(usize),
    /// A write had no effect and never will have; or a read failed.
    NotApplied,
    /// A write takes effect at some time after its invocation, or never.
    #[default]
    Unknown,
}

/// One request of a read, and its answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// What was asked for.
    pub range: Range,
    /// What was answered: keys, or why not.
    pub found: Result<Found, String>,
}

impl Op {
    /// Whether it may change the store.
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
