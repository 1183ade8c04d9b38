//! Failures that mean the same for every command: it is not let in. Each has its way out in its line.

use super::failure::{AdminError, code};
use crate::client::{Answer, ClientError};

const SEE_RIGHTS: &str = "`quorate auth whoami` shows your rights";

impl AdminError {
    /// For an answer that demands a login, or a right.
    pub(crate) fn of_denial(answer: &Answer) -> Option<Self> {
        let (code, advice) = match answer.kind().as_str() {
            "unauthenticated" => {
                (code::UNAUTHENTICATED, "log in with --user and its password, --token-file, or --cert")
            }
            "too-many-logins" => (code::UNAUTHENTICATED, "check the password, and try again later"),
            "forbidden" => (code::FORBIDDEN, SEE_RIGHTS),
            _ => return None,
        };
        Some(Self::denied(&answer.complaint(), advice, code))
    }

    /// For a watch that a node has ended with these words, because its right is gone.
    pub(crate) fn of_lost_right(detail: &str) -> Self {
        Self::denied(&format!("the watch has ended: {detail}"), SEE_RIGHTS, code::FORBIDDEN)
    }

    /// The node's own advice names headers and routes, so ours takes its place.
    fn denied(detail: &str, advice: &str, code: u8) -> Self {
        let end = [": send ", "; GET "].into_iter().filter_map(|start| detail.find(start)).min();
        Self::new(format!("{}; {advice}", &detail[..end.unwrap_or(detail.len())])).with_code(code)
    }

    /// For a request that was not made because of TLS, or because a file with credentials cannot be read.
    pub(crate) fn of_access(error: &ClientError) -> Option<Self> {
        match error {
            ClientError::Tls(..) => Some(Self::new(error).with_code(code::TLS)),
            ClientError::Credentials(_) => Some(Self::new(error).with_code(code::USAGE)),
            _ => None,
        }
    }
}

/// An error of a public type, which has no room for an exit code, with the exit code of a denial if it is one.
#[derive(Debug)]
pub(crate) struct Coded<E> {
    pub(crate) error: E,
    code: u8,
}

impl<E> Coded<E> {
    /// The line of `failure` in the variant that `wrap` makes.
    pub(crate) fn of(failure: &AdminError, wrap: impl FnOnce(String) -> E) -> Self {
        Self { error: wrap(failure.to_string()), code: failure.exit_code() }
    }
}

impl<E> From<E> for Coded<E> {
    fn from(error: E) -> Self {
        Self { error, code: code::FAILED }
    }
}

impl<E: std::fmt::Display> From<Coded<E>> for AdminError {
    fn from(Coded { error, code }: Coded<E>) -> Self {
        Self::new(error).with_code(code)
    }
}
