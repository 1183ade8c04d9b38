//! The errors and exit codes of commands.

use std::fmt::Display;

/// The result of a command, by default its exit code after all output is printed.
pub(crate) type CmdResult<T = u8> = Result<T, AdminError>;

/// Returns an [`AdminError`] with a formatted message: `bail!("…")`, or `bail!(code::USAGE, "…")` with an exit code.
macro_rules! bail {
    ($format:literal $($args:tt)*) => { bail!($crate::cli::common::code::FAILED, $format $($args)*) };
    ($code:expr, $($line:tt)+) => {
        return Err($crate::cli::common::AdminError::new(format!($($line)+)).with_code($code))
    };
}
pub(crate) use bail;

/// How a command reacts to a termination signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SignalPolicy {
    /// The command is dropped, and fails.
    Fail,
    /// The command is dropped and succeeds, because it runs until it is stopped.
    Succeed,
    /// The command handles signals itself.
    Handle,
}

/// The exit codes of commands. A node uses 3 to 6, and `quorate status` uses 10 to 12.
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
    /// The revision has been compacted.
    pub(crate) const COMPACTED: u8 = 24;
    /// The lock that fences the write is no longer held. Nothing was changed.
    pub(crate) const FENCED: u8 = 25;
    /// Authentication is required or has failed. Nothing was changed.
    pub(crate) const UNAUTHENTICATED: u8 = 26;
    /// Permission is denied. Nothing was changed.
    pub(crate) const FORBIDDEN: u8 = 27;
    /// The TLS handshake failed, or a certificate is invalid. Nothing was changed.
    pub(crate) const TLS: u8 = 28;
    /// `quorate repair` has written a backup that lacks lost data, or `quorate revert` has skipped keys.
    pub(crate) const INCOMPLETE: u8 = 29;
}

/// Why a command failed: a one-line message and an exit code.
#[derive(Debug, thiserror::Error)]
#[error("{line}")]
pub struct AdminError {
    line: String,
    code: u8,
    is_no_space: bool,
}

impl AdminError {
    /// An error with the generic exit code.
    pub(crate) fn new(line: impl ToString) -> Self {
        Self { line: line.to_string(), code: code::FAILED, is_no_space: false }
    }

    pub(crate) fn usage(line: impl ToString) -> Self {
        Self::new(line).with_code(code::USAGE)
    }

    pub(crate) fn bad_response(node: &impl Display, why: impl Display) -> Self {
        Self::new(format!("this version of quorate cannot parse the response of {node}: {why}"))
    }

    #[must_use]
    pub(crate) fn with_code(self, code: u8) -> Self {
        Self { code, ..self }
    }

    /// A disk is full or the quota is exceeded. This may be transient: a leader with a full disk transfers leadership.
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

    /// Whether access is denied, which persists until an operator acts.
    pub(crate) fn is_auth_failure(&self) -> bool {
        [code::UNAUTHENTICATED, code::FORBIDDEN, code::TLS].contains(&self.code)
    }

    /// The exit code for the process.
    pub fn exit_code(&self) -> u8 {
        self.code
    }
}
