//! The requests and responses of the server, independent of the protocol that carries them.

pub mod auth;
mod bytes;
pub mod cluster;
pub mod kv;
pub mod lease;
pub mod lock;
mod rejection;
pub mod settings;
pub mod watch;

pub use self::bytes::{ByteString, KeyRange};
pub use self::rejection::Rejection;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Kv(kv::KvRequest),
    Watch(watch::WatchRequest),
    Lease(lease::LeaseRequest),
    Lock(lock::LockRequest),
    Auth(auth::AuthRequest),
    Settings(settings::SettingsRequest),
    Cluster(cluster::ClusterRequest),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    Kv(kv::KvResponse),
    Watch(watch::WatchResponse),
    Lease(lease::LeaseResponse),
    Lock(lock::LockResponse),
    Auth(auth::AuthResponse),
    Settings(settings::SettingsResponse),
    Cluster(cluster::ClusterResponse),
}

/// How a request relates to the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Semantics {
    /// It takes effect atomically, between the request and its response.
    Write,
    /// It reads one state that was current between the request and its response.
    Read,
    /// It reads one state, at least as new as what its node had applied.
    StaleRead,
    /// It spans several states, or depends on more than the state. A rule of its own checks it.
    Compound { is_write: bool },
}

impl Request {
    pub fn semantics(&self) -> Semantics {
        match self {
            Self::Kv(request) => request.semantics(),
            Self::Watch(request) => request.semantics(),
            Self::Lease(request) => request.semantics(),
            Self::Lock(request) => request.semantics(),
            Self::Auth(request) => request.semantics(),
            Self::Settings(request) => request.semantics(),
            Self::Cluster(request) => request.semantics(),
        }
    }

    pub fn is_write(&self) -> bool {
        matches!(self.semantics(), Semantics::Write | Semantics::Compound { is_write: true })
    }
}

impl Response {
    /// Whether a client may receive `received` where the model responds with `self`. They differ where the contract
    /// leaves the server a choice, such as the end of a page.
    pub fn allows(&self, received: &Self) -> bool {
        match (self, received) {
            (Self::Kv(expected), Self::Kv(received)) => expected.allows(received),
            (Self::Lease(expected), Self::Lease(received)) => expected.allows(received),
            (Self::Auth(expected), Self::Auth(received)) => expected.allows(received),
            _ => self == received,
        }
    }
}
