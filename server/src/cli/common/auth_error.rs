//! Authentication, permission and TLS failures, which all commands report alike, with a remedy.

use tonic::{Code, Status};

use super::error::{AdminError, code};
use crate::client::{ClientError, RestResponse};

const WHOAMI_HINT: &str = "`quorate auth whoami` shows your permissions";

impl AdminError {
    /// The error for a response that requires authentication or denies permission.
    pub(crate) fn from_auth_failure(response: &RestResponse) -> Option<Self> {
        let (code, advice) = match response.kind().as_str() {
            "unauthenticated" => {
                (code::UNAUTHENTICATED, "authenticate with --user and its password, --token-file, or --cert")
            }
            "too-many-logins" => (code::UNAUTHENTICATED, "check the password, and try again later"),
            "forbidden" => (code::FORBIDDEN, WHOAMI_HINT),
            _ => return None,
        };
        Some(Self::denied(&response.detail(), advice, code))
    }

    /// The same for a gRPC status of Quorate or etcd. The codes alone do not identify these failures.
    pub(crate) fn from_grpc_auth_failure(status: &Status) -> Option<Self> {
        let text = status.message();
        if text.ends_with("permission denied") {
            return Some(Self::denied(text, WHOAMI_HINT, code::FORBIDDEN));
        }
        let causes = ["user name is empty", "authentication failed", "too many logins"];
        if status.code() == Code::Unauthenticated || causes.iter().any(|cause| text.contains(cause)) {
            let advice = "authenticate with --user and its password, --token-file, or --cert (for etcd, only --cert)";
            return Some(Self::denied(text, advice, code::UNAUTHENTICATED));
        }
        None
    }

    /// The error for a watch that a node cancelled because its permission was revoked.
    pub(crate) fn permission_revoked(detail: &str) -> Self {
        Self::denied(&format!("the watch has ended: {detail}"), WHOAMI_HINT, code::FORBIDDEN)
    }

    /// Replaces the node's advice, which names headers and routes.
    fn denied(detail: &str, advice: &str, code: u8) -> Self {
        let end = [": send ", "; GET "].into_iter().filter_map(|start| detail.find(start)).min();
        Self::new(format!("{}; {advice}", &detail[..end.unwrap_or(detail.len())])).with_code(code)
    }

    /// The error for a request that was not sent because of TLS or an unreadable credentials file.
    pub(crate) fn from_credentials(error: &ClientError) -> Option<Self> {
        match error {
            ClientError::Tls(..) => Some(Self::new(error).with_code(code::TLS)),
            ClientError::Credentials(_) => Some(Self::usage(error)),
            _ => None,
        }
    }

    /// Any failed request, with the exit code of [`Self::from_credentials`] if that applies.
    pub(crate) fn from_client(error: ClientError) -> Self {
        Self::from_credentials(&error).unwrap_or_else(|| Self::new(error))
    }
}

/// Adds an exit code to a public error type that has no field for one.
#[derive(Debug)]
pub(crate) struct WithExitCode<E> {
    pub(crate) error: E,
    code: u8,
}

impl<E> WithExitCode<E> {
    /// Puts the message of `failure` into the variant `wrap`, and keeps its exit code.
    pub(crate) fn of(failure: &AdminError, wrap: impl FnOnce(String) -> E) -> Self {
        Self { error: wrap(failure.to_string()), code: failure.exit_code() }
    }

    /// A failed request: in the variant `denied` for a TLS or credentials error, otherwise in `unreachable`.
    pub(crate) fn from_client(error: ClientError, denied: fn(String) -> E, unreachable: fn(String) -> E) -> Self {
        AdminError::from_credentials(&error)
            .map_or_else(|| unreachable(error.to_string()).into(), |it| Self::of(&it, denied))
    }
}

impl<E> From<E> for WithExitCode<E> {
    fn from(error: E) -> Self {
        Self { error, code: code::FAILED }
    }
}

impl<E: std::fmt::Display> From<WithExitCode<E>> for AdminError {
    fn from(WithExitCode { error, code }: WithExitCode<E>) -> Self {
        Self::new(error).with_code(code)
    }
}
