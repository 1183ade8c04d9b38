//! One request, who sent it, and what came back.

use std::fmt;

use super::request::Request;
use crate::history::Violation;

/// What a request comes with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credential {
    /// Nothing.
    Nobody,
    /// A user and a password.
    Password(&'static str, &'static str),
    /// What a login has returned.
    Token(String),
}

/// What came back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthResult {
    /// It was carried out, at this revision of the store if the answer says so.
    Served(Option<u64>),
    /// The keys of a lease.
    Attached(Vec<String>),
    /// The token of a login.
    Token(String),
    /// The credential is missing, or is not valid.
    Unauthenticated,
    /// The user lacks the right.
    Forbidden,
    /// Refused for another reason, such as a user or a lease that is not there.
    Rejected(String),
    /// It had no effect, and never will have.
    Failed,
    /// It takes effect at some time, or never.
    Unknown,
}

/// What a watch says after it has begun.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchNotice {
    /// A key was changed.
    Event {
        /// The key.
        key: String,
        /// The revision that the change made.
        revision: u64,
        /// `None`: it was deleted.
        value: Option<String>,
    },
    /// It has told everything up to this revision.
    Progress(u64),
    /// It ends for want of a right, or of a valid credential.
    Denied,
}

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exchange {
    /// The index of the operation in the history that it is a part of.
    pub operation: usize,
    /// Who asks.
    pub credential: Credential,
    /// For what.
    pub request: Request,
    /// When it was sent, in nanoseconds.
    pub sent_ns: u64,
    /// When the answer came; [`u64::MAX`] if none did.
    pub answered_ns: u64,
    /// The answer.
    pub answer: AuthResult,
    /// What a watch said later, and when.
    pub messages: Vec<(u64, WatchNotice)>,
}

impl AuthResult {
    /// Whether the request was carried out.
    pub fn is_served(&self) -> bool {
        matches!(self, Self::Served(_) | Self::Attached(_) | Self::Token(_))
    }

    /// Whether it was carried out, or may have been.
    pub fn may_have_effect(&self) -> bool {
        self.is_served() || *self == Self::Unknown
    }
}

impl Exchange {
    /// That this exchange breaks a rule.
    pub(super) fn violates(&self, property: &'static str, why: &str) -> Violation {
        Violation::new(property, format!("{self}: {why}"), [self.operation])
    }
}

impl fmt::Display for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} with {:?} at {} µs got {:?}", self.request, self.credential, self.sent_ns / 1_000, self.answer)
    }
}
