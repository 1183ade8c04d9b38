//! Calls, and the commands of the log.

use std::fmt::{self, Display, Formatter};

use super::{labeled, when};
use crate::api::auth::Credential;
use crate::api::{Request, Response};
use crate::call::{Call, Outcome, Protocol};
use crate::log::ModelCommand;

impl Call {
    /// The request, and how it was sent.
    pub fn describe_request(&self) -> String {
        let credential = labeled(" with", Some(&self.credential).filter(|it| **it != Credential::None));
        let key = labeled(" under the idempotency key", self.idempotency_key.as_ref());
        format!("{} by {}{credential}{key}", self.request, self.protocol)
    }
}

impl Display for Call {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}{}", self.describe_request(), self.outcome, when(self.is_replayed, " (replayed)"))
    }
}

impl Display for Protocol {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rest => "REST",
            Self::Grpc => "gRPC",
            Self::Gateway => "the JSON gateway",
        })
    }
}

/// The predicate of a sentence whose subject is the request.
impl Display for Outcome {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ok(response) => write!(f, "returned {response}"),
            Self::Rejected(rejection) => write!(f, "failed with {rejection}"),
            Self::Closed => f.write_str("was closed by its client"),
            Self::NotApplied => f.write_str("was not applied"),
            Self::DiskFull => f.write_str("was not applied because a disk is full"),
            Self::Unknown => f.write_str("has an unknown outcome"),
            Self::Unexpected(what) => write!(f, "got an undocumented response ({what})"),
        }
    }
}

impl Display for Request {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kv(request) => request.fmt(f),
            Self::Watch(request) => request.fmt(f),
            Self::Lease(request) => request.fmt(f),
            Self::Lock(request) => request.fmt(f),
            Self::Auth(request) => request.fmt(f),
            Self::Settings(request) => request.fmt(f),
            Self::Cluster(request) => request.fmt(f),
        }
    }
}

impl Display for Response {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kv(response) => response.fmt(f),
            Self::Watch(response) => response.fmt(f),
            Self::Lease(response) => response.fmt(f),
            Self::Lock(response) => response.fmt(f),
            Self::Auth(response) => response.fmt(f),
            Self::Settings(response) => response.fmt(f),
            Self::Cluster(response) => response.fmt(f),
        }
    }
}

impl Display for ModelCommand {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Request(request, _) => request.fmt(f),
            Self::Init { cluster } => write!(f, "start the history of cluster {cluster:016x}"),
            Self::Restore => f.write_str("restore a backup"),
            Self::SetMembers(registry) => write!(f, "set the member registry to {registry}"),
            Self::Tick => f.write_str("a tick"),
            Self::Nothing => f.write_str("a command without effect"),
        }
    }
}
