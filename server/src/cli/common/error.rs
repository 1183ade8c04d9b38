//! How a command ends.

use std::fmt::Display;

/// The exit code of a command that has said all that there is to say, or why it failed.
pub(crate) type CmdResult<T = u8> = Result<T, AdminError>;

/// Returns an [`AdminError`] with a formatted message: `bail!("…")`, or `bail!(code::USAGE, "…")` with an exit code.
macro_rules! bail {
    ($format:literal $($args:tt)*) => { bail!($crate::cli::common::code::FAILED, $format $($args)*) };
    ($code:expr, $($line:tt)+) => {
        return Err($crate::cli::common::AdminError::new(format!($($line)+)).with_code($code))
    };
}
pub(crate) use bail;

/// What a signal that asks the process to end does to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SignalPolicy {
    /// The command is dropped, and fails.
    Fail,
    /// The command is dropped. It runs until it is stopped, so that is no failure.
    Succeed,
    /// The command handles signals itself.
    Handle,
}

/// Exit codes of commands. 3 to 6 are those of a node, 10 to 12 are the verdicts of `quorate status`.
pub(crate) mod code {
    pub(crate) const OK: u8 = 0;
    pub(crate) const FAILED: u8 = quorate::exit_code::FAILED;
    pub(crate) const USAGE: u8 = 2;
    /// There is no such key, lease, member, user or role.
    pub(crate) const NOT_FOUND: u8 = 20;
    /// A condition does not hold. Nothing was changed.
    pub(crate) const CONFLICT: u8 = 21;
    /// No node could serve the request. Nothing was changed.
    pub(crate) const UNAVAILABLE: u8 = 22;
    /// The write may have been applied, or may still be.
    pub(crate) const UNKNOWN: u8 = 23;
    /// The history no longer has the revision.
    pub(crate) const COMPACTED: u8 = 24;
    /// The lock that a write was fenced by is no longer held. Nothing was changed.
    pub(crate) const FENCED: u8 = 25;
    /// The cluster demands a login, or refuses this one. Nothing was changed.
    pub(crate) const UNAUTHENTICATED: u8 = 26;
    /// The user has no right to this. Nothing was changed.
    pub(crate) const FORBIDDEN: u8 = 27;
    /// A node and the command do not agree on TLS, or on a certificate. Nothing was changed.
    pub(crate) const TLS: u8 = 28;
}

/// Why a request of an operator failed: one line, and an exit code.
#[derive(Debug, thiserror::Error)]
#[error("{line}")]
pub struct AdminError {
    line: String,
    code: u8,
    is_no_space: bool,
}

impl AdminError {
    /// A failure that has no exit code of its own.
    pub(crate) fn new(line: impl ToString) -> Self {
        Self { line: line.to_string(), code: code::FAILED, is_no_space: false }
    }

    pub(crate) fn usage(line: impl ToString) -> Self {
        Self::new(line).with_code(code::USAGE)
    }

    pub(crate) fn bad_response(node: &impl Display, why: impl Display) -> Self {
        Self::new(format!("this version of quorate does not understand the answer of {node}: {why}"))
    }

    #[must_use]
    pub(crate) fn with_code(self, code: u8) -> Self {
        Self { code, ..self }
    }

    /// A disk is full, or the quota is reached. That may pass: a leader with a full disk hands over.
    pub(super) fn no_space(line: String) -> Self {
        Self { is_no_space: true, ..Self::new(line) }
    }

    pub(crate) fn is_not_found(&self) -> bool {
        self.code == code::NOT_FOUND
    }

    /// Whether the same request may succeed later.
    pub(crate) fn is_transient(&self) -> bool {
        self.is_no_space || [code::UNAVAILABLE, code::UNKNOWN].contains(&self.code)
    }

    /// Whether the command is not let in. That stays so until somebody acts.
    pub(crate) fn is_auth_failure(&self) -> bool {
        [code::UNAUTHENTICATED, code::FORBIDDEN, code::TLS].contains(&self.code)
    }

    /// The exit code for the process.
    pub fn exit_code(&self) -> u8 {
        self.code
    }
}
