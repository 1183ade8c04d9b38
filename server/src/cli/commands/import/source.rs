//! A gRPC client for the source etcd: authentication, its snapshot, ranges and leases.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue};
use prost::Message;
use quorate_core::disk::File;
use quorate_kv::api::{RangeRequest, RangeResponse, ResponseHeader};
use quorate_kv::etcd::{Scratch, SnapshotHash, is_etcd_snapshot};
use quorate_store::inside::etcd_messages::{
    AuthStatusResponse, LeaseLeasesResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, SnapshotResponse,
};
use quorate_store::inside::util::address::Address;
use quorate_store::inside::util::units;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use super::error::ImportError;
use crate::cli::common::ProgressLine;
use crate::client::{ClientError, Endpoint, GrpcChannel, Secret};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// Retries let an import survive an election in the source.
const RETRIES: u32 = 4;
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) struct EtcdSource {
    address: Address,
    channel: GrpcChannel,
    credentials: Option<AuthenticateProto>,
    /// Holds the token after authentication.
    metadata: Mutex<HeaderMap>,
}

/// Why the source sends no snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoSnapshot {
    Denied,
    OtherFormat,
    Unsupported,
}

impl NoSnapshot {
    /// Why the import has no users and roles.
    pub(super) fn reason(self) -> &'static str {
        match self {
            Self::Denied => "only a user with the role root can read them",
            Self::OtherFormat => "the source's snapshot is not in etcd's format",
            Self::Unsupported => "the source provides no snapshot",
        }
    }
}

impl EtcdSource {
    pub(super) async fn connect(from: &Endpoint) -> Result<Self, ImportError> {
        let address = from.address().clone();
        let channel = match timeout(CONNECT_TIMEOUT, GrpcChannel::open(from, RESPONSE_BYTES_MAX)).await {
            Ok(Ok(channel)) => channel,
            Ok(Err(ClientError::Connect(_, error))) => return Err(ImportError::Connect(address, error)),
            Ok(Err(error)) => return Err(ImportError::Tls(error.to_string())),
            Err(elapsed) => return Err(ImportError::Connect(address, elapsed.into())),
        };
        Ok(Self { address, channel, credentials: None, metadata: Mutex::default() })
    }

    pub(super) async fn login(self, user: &str, password: &Secret) -> Result<Self, ImportError> {
        let login = AuthenticateProto { name: user.to_owned(), password: password.text().to_owned() };
        self.authenticate(&login).await?;
        Ok(Self { credentials: Some(login), ..self })
    }

    /// The cluster id, and a revision that includes every acknowledged write.
    pub(super) async fn current_header(&self) -> Result<ResponseHeader, ImportError> {
        let response =
            self.range(RangeRequest { key: "\0".into(), count_only: true, ..RangeRequest::default() }).await?;
        response.header.ok_or(ImportError::Inconsistent("a response has no revision"))
    }

    /// Downloads the member's snapshot to a temporary file. The inner error says why the source provides none.
    pub(super) async fn snapshot(&self, scratch: &Scratch) -> Result<Result<Box<dyn File>, NoSnapshot>, ImportError> {
        let file = scratch.file().map_err(ImportError::Scratch)?;
        let mut hash = SnapshotHash::default();
        let mut len = 0;
        let metadata = self.metadata.lock().await.clone();
        let mut progress = ProgressLine::new();
        let mut opened = self.channel.start("/etcdserverpb.Maintenance/Snapshot", metadata, &());
        loop {
            let silent = |_| Err(Status::deadline_exceeded("its snapshot has stalled"));
            let message = match &mut opened {
                Ok(stream) => timeout(SILENCE_TIMEOUT, stream.message()).await.unwrap_or_else(silent),
                Err(status) => Err(status.clone()),
            };
            let blob = match message {
                Ok(Some(SnapshotResponse { blob, .. })) if len > 0 || is_etcd_snapshot(&blob) => blob,
                Ok(None) if len > 0 && hash.finish()? => return Ok(Ok(file)),
                Ok(_) if len > 0 => return Err(ImportError::Inconsistent("its snapshot ends too early")),
                Ok(_) => return Ok(Err(NoSnapshot::OtherFormat)),
                Err(status) if len == 0 && status.message().ends_with("permission denied") => {
                    return Ok(Err(NoSnapshot::Denied));
                }
                Err(status) if is_unsupported(&status) => return Ok(Err(NoSnapshot::Unsupported)),
                Err(status) => return Err(self.explain(&status)),
            };
            file.write_at(len, &blob).map_err(ImportError::Scratch)?;
            hash.push(&blob);
            len += blob.len() as u64;
            progress.show(|| format!("received {}", units::bytes(len)));
        }
    }

    /// Whether the source has authentication enabled. A client with a certificate has no token, so it must ask;
    /// emulations of etcd lack that method.
    pub(super) async fn has_auth(&self) -> Result<bool, ImportError> {
        if self.metadata.lock().await.contains_key("token") {
            return Ok(true);
        }
        match self.call("/etcdserverpb.Auth/AuthStatus", ()).await {
            Ok(AuthStatusResponse { enabled, .. }) => Ok(enabled),
            Err(ImportError::Forbidden(_) | ImportError::Unauthenticated(..)) => Ok(true),
            Err(ImportError::Unsupported(..)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, ImportError> {
        self.call("/etcdserverpb.KV/Range", request).await
    }

    pub(super) async fn leases(&self) -> Result<BTreeSet<i64>, ImportError> {
        let LeaseLeasesResponse { leases, .. } = self.call("/etcdserverpb.Lease/LeaseLeases", ()).await?;
        Ok(leases.iter().map(|lease| lease.id).collect())
    }

    /// `None` if there is no such lease.
    pub(super) async fn granted_ttl_s(&self, id: i64) -> Result<Option<i64>, ImportError> {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let lease: LeaseTimeToLiveResponse = self.call("/etcdserverpb.Lease/LeaseTimeToLive", request).await?;
        Ok((lease.granted_ttl > 0).then_some(lease.granted_ttl))
    }

    async fn authenticate(&self, login: &AuthenticateProto) -> Result<(), ImportError> {
        let mut metadata = HeaderMap::new();
        match self.channel.unary("/etcdserverpb.Auth/Authenticate", HeaderMap::new(), login).await {
            Ok(TokenProto { token }) => {
                let token = HeaderValue::try_from(token)
                    .map_err(|_| ImportError::Inconsistent("the token is not a valid header value"))?;
                metadata.insert("token", token);
            }
            Err(status) if status.message().ends_with("authentication is not enabled") => {}
            Err(status) => return Err(self.explain(&status)),
        }
        *self.metadata.lock().await = metadata;
        Ok(())
    }

    async fn call<A: Message + Default>(&self, method: &'static str, request: impl Message) -> Result<A, ImportError> {
        let mut retries = 0..RETRIES;
        loop {
            let metadata = self.metadata.lock().await.clone();
            let status = match self.channel.unary(method, metadata, &request).await {
                Ok(response) => return Ok(response),
                Err(status) => status,
            };
            // etcd invalidates a token after some minutes, and when any permission changes.
            let is_expired = status.code() == Code::Unauthenticated || status.message().ends_with("auth store is old");
            match &self.credentials {
                Some(login) if is_expired && retries.next().is_some() => self.authenticate(login).await?,
                _ if status.code() == Code::Unavailable && retries.next().is_some() => sleep(RETRY_DELAY).await,
                _ => return Err(self.explain(&status)),
            }
        }
    }

    fn explain(&self, status: &Status) -> ImportError {
        let address = self.address.clone();
        let text = status.message().to_owned();
        match (status.code(), status.message().strip_prefix("etcdserver: ")) {
            (_, Some("mvcc: required revision has been compacted")) => ImportError::Compacted,
            (_, Some("permission denied")) => ImportError::Forbidden(address),
            (_, Some(why)) if why == "user name is empty" || why.starts_with("authentication failed") => {
                ImportError::Unauthenticated(address, why.to_owned())
            }
            _ if is_unsupported(status) => ImportError::Unsupported(address, text),
            (_, Some(_)) => ImportError::Rejected(address, text),
            // The message size limit of this client, or of the server.
            (Code::OutOfRange | Code::ResourceExhausted, None) => ImportError::TooLarge(text),
            (_, None) => ImportError::NoResponse(address, text),
        }
    }
}

/// Emulations of etcd use either form.
fn is_unsupported(status: &Status) -> bool {
    status.code() == Code::Unimplemented || status.message().ends_with("not supported")
}

// Unlike their twins in `api::etcd::messages`, these have no `Debug`, so secrets cannot be logged.

#[derive(Message)]
#[prost(skip_debug)]
struct AuthenticateProto {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    password: String,
}

#[derive(Message)]
#[prost(skip_debug)]
struct TokenProto {
    #[prost(string, tag = "2")]
    token: String,
}
