//! One request with its credential and its response.

use std::fmt;

use super::request::Request;
use crate::history::Violation;

/// The credential of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credential {
    /// No credential.
    Nobody,
    /// A user and a password.
    Password(&'static str, &'static str),
    /// A token that a login returned.
    Token(String),
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthResult {
    /// Served, at this store revision if the response has one.
    Served(Option<u64>),
    /// The keys of a lease.
    Attached(Vec<String>),
    /// The token of a login.
    Token(String),
    /// The credential is missing or invalid.
    Unauthenticated,
    /// Permission denied.
    Forbidden,
    /// Rejected for another reason, such as an unknown user or lease.
    Rejected(String),
    /// The request had no effect and never will.
    Failed,
    /// The request may take effect at any time, or never.
    Unknown,
}

/// A message on an established watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchNotice {
    /// A key was changed.
    Event {
        /// The key.
        key: String,
        /// The revision of the change.
        revision: u64,
        /// The new value; `None` for a delete.
        value: Option<String>,
    },
    /// All events up to this revision have been delivered.
    Progress(u64),
    /// The watch is canceled for lack of a permission or a valid credential.
    Denied,
}

/// One request with its credential and its response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exchange {
    /// The index of the enclosing operation in the history.
    pub operation: usize,
    /// The sender's credential.
    pub credential: Credential,
    /// The request.
    pub request: Request,
    /// When the request was sent, in nanoseconds.
    pub sent_ns: u64,
    /// When the response arrived; [`u64::MAX`] if none did.
    pub answered_ns: u64,
    /// The response.
    pub answer: AuthResult,
    /// The later messages of a watch, with their arrival times.
    pub messages: Vec<(u64, WatchNotice)>,
}

impl AuthResult {
    /// Whether the request was served.
    pub fn is_served(&self) -> bool {
        matches!(self, Self::Served(_) | Self::Attached(_) | Self::Token(_))
    }

    /// Whether the request was served, or may have been.
    pub fn may_have_effect(&self) -> bool {
        self.is_served() || *self == Self::Unknown
    }
}

impl Exchange {
    /// A violation of `property` by this exchange.
    pub(super) fn violates(&self, property: &'static str, why: &str) -> Violation {
        Violation::new(property, format!("{self}: {why}"), [self.operation])
    }
}

impl fmt::Display for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} with {:?} at {} µs got {:?}", self.request, self.credential, self.sent_ns / 1_000, self.answer)
    }
}
