//! Failures that mean the same for every command: it is not let in. Each has its way out in its line.

use super::failure::{AdminError, code};
use crate::client::{Answer, ClientError};

impl AdminError {
    /// For an answer that demands a login, or a right.
    pub(crate) fn of_denial(answer: &Answer) -> Option<Self> {
        let (code, advice) = match answer.kind().as_str() {
            "unauthenticated" => (code::UNAUTHENTICATED, "check --user and its password, --token-file, or --cert"),
            "too-many-logins" => (code::UNAUTHENTICATED, "check the password, and try again later"),
            "forbidden" => (code::FORBIDDEN, "`quorate auth whoami` shows your rights"),
            _ => return None,
        };
        Some(Self::new(format!("{}; {advice}", answer.complaint())).with_code(code))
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
