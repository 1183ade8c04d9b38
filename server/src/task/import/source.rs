//! The etcd that is imported: a client for the methods that log in, and read its keys and leases.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use axum::http::Uri;
use axum::http::uri::PathAndQuery;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use quorate_kv::api::{RangeRequest, RangeResponse, ResponseHeader};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;
use tower::service_fn;

use super::error::ImportError;
use crate::address::Address;
use crate::client::{ClientError, Endpoint, Secret};

const CONNECT_WITHIN: Duration = Duration::from_secs(10);
const ANSWER_WITHIN: Duration = Duration::from_secs(60);
/// A longer answer is refused before it is in memory.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// An election in the source does not end an import.
const RETRIES: u32 = 4;
const RETRY_AFTER: Duration = Duration::from_secs(1);

pub(super) struct Source {
    address: Address,
    origin: Uri,
    sender: SendRequest<Body>,
    login: Option<Authenticate>,
    token: Mutex<Option<AsciiMetadataValue>>,
}

impl Source {
    pub(super) async fn connect(from: &Endpoint) -> Result<Self, ImportError> {
        let opened = timeout(CONNECT_WITHIN, Self::open(from)).await;
        let opened = opened.map_err(|late| ImportError::Connect(from.address().clone(), late.into()))?;
        opened.map_err(|error| match error {
            ClientError::Connect(address, error) => ImportError::Connect(address, error),
            error => ImportError::Tls(error.to_string()),
        })
    }

    pub(super) async fn logged_in(self, user: &str, password: &Secret) -> Result<Self, ImportError> {
        let login = Authenticate { name: user.to_owned(), password: password.text().to_owned() };
        self.authenticate(&login).await?;
        Ok(Self { login: Some(login), ..self })
    }

    /// The cluster, and a revision that has every write that it has acknowledged.
    pub(super) async fn now(&self) -> Result<ResponseHeader, ImportError> {
        let answer = self.range(RangeRequest { key: "\0".into(), count_only: true, ..RangeRequest::default() }).await?;
        answer.header.ok_or(ImportError::Inconsistent("one has no revision"))
    }

    pub(super) async fn range(&self, request: RangeRequest) -> Result<RangeResponse, ImportError> {
        self.call("/etcdserverpb.KV/Range", request).await
    }

    pub(super) async fn leases(&self) -> Result<BTreeSet<i64>, ImportError> {
        let Leases { leases } = self.call("/etcdserverpb.Lease/LeaseLeases", ()).await?;
        Ok(leases.iter().map(|lease| lease.id).collect())
    }

    /// `None` if there is no such lease.
    pub(super) async fn granted_ttl_s(&self, id: i64) -> Result<Option<i64>, ImportError> {
        let TimeToLive { granted_ttl } = self.call("/etcdserverpb.Lease/LeaseTimeToLive", LeaseId { id }).await?;
        Ok((granted_ttl > 0).then_some(granted_ttl))
    }

    async fn open(from: &Endpoint) -> Result<Self, ClientError> {
        let failed = |error| ClientError::Connect(from.address().clone(), error);
        let origin = format!("{}://{}", if from.is_tls() { "https" } else { "http" }, from.address().dialled());
        let origin = origin.parse::<Uri>().map_err(io::Error::other).map_err(failed)?;
        let shaken = http2::handshake(TokioExecutor::new(), TokioIo::new(from.open(b"h2").await?)).await;
        let (sender, connection) = shaken.map_err(io::Error::other).map_err(failed)?;
        // It ends when the sender is dropped. The requests get its errors.
        tokio::spawn(connection);
        Ok(Self { address: from.address().clone(), origin, sender, login: None, token: Mutex::default() })
    }

    async fn authenticate(&self, login: &Authenticate) -> Result<(), ImportError> {
        let answer = self.attempt("/etcdserverpb.Auth/Authenticate", login.clone(), None).await;
        let token = match answer {
            Ok(Token { token }) => Some(token.parse().map_err(|_| ImportError::Inconsistent("a token is no text"))?),
            Err(status) if status.message().ends_with("authentication is not enabled") => None,
            Err(status) => return Err(self.explain(&status)),
        };
        *self.token.lock().await = token;
        Ok(())
    }

    async fn call<Q, A>(&self, method: &'static str, request: Q) -> Result<A, ImportError>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        let mut retries = 0..RETRIES;
        loop {
            let token = self.token.lock().await.clone();
            let status = match self.attempt(method, request.clone(), token).await {
                Ok(answer) => return Ok(answer),
                Err(status) => status,
            };
            // etcd ends a token after some minutes, and when any right changes.
            let has_ended = status.code() == Code::Unauthenticated || status.message().ends_with("auth store is old");
            match &self.login {
                Some(login) if has_ended && retries.next().is_some() => self.authenticate(login).await?,
                _ if status.code() == Code::Unavailable && retries.next().is_some() => sleep(RETRY_AFTER).await,
                _ => return Err(self.explain(&status)),
            }
        }
    }

    async fn attempt<Q, A>(
        &self,
        method: &'static str,
        request: Q,
        token: Option<AsciiMetadataValue>,
    ) -> Result<A, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut sender = self.sender.clone();
        let service = service_fn(move |request| sender.send_request(request));
        let mut client = Grpc::with_origin(service, self.origin.clone()).max_decoding_message_size(ANSWER_BYTES_MAX);
        let silent = |_| Status::deadline_exceeded(format!("silent for {} s", ANSWER_WITHIN.as_secs()));
        let (mut request, path) = (Request::new(request), PathAndQuery::from_static(method));
        if let Some(token) = token {
            request.metadata_mut().insert("token", token);
        }
        let answer = timeout(ANSWER_WITHIN, client.unary(request, path, ProstCodec::<Q, A>::default())).await;
        answer.map_err(silent).flatten().map(tonic::Response::into_inner)
    }

    fn explain(&self, status: &Status) -> ImportError {
        let (address, text) = (self.address.clone(), status.message().to_owned());
        match (status.code(), status.message().strip_prefix("etcdserver: ")) {
            (_, Some("mvcc: required revision has been compacted")) => ImportError::Compacted,
            (_, Some("permission denied")) => ImportError::Forbidden(address),
            (_, Some(why)) if why == "user name is empty" || why.starts_with("authentication failed") => {
                ImportError::NeedsUser(address, why.to_owned())
            }
            (_, Some(_)) => ImportError::Refused(address, text),
            // The limit of this client, and that of the server.
            (Code::OutOfRange | Code::ResourceExhausted, None) => ImportError::TooLarge(text),
            (_, None) => ImportError::NoAnswer(address, text),
        }
    }
}

// Of etcd's messages, the fields that are needed here.

#[derive(Clone, Message)]
#[prost(skip_debug)]
struct Authenticate {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    password: String,
}

#[derive(Message)]
#[prost(skip_debug)]
struct Token {
    #[prost(string, tag = "2")]
    token: String,
}

#[derive(Clone, Message)]
struct LeaseId {
    #[prost(int64, tag = "1")]
    id: i64,
}

#[derive(Message)]
struct Leases {
    #[prost(message, repeated, tag = "2")]
    leases: Vec<LeaseId>,
}

#[derive(Message)]
struct TimeToLive {
    #[prost(int64, tag = "4")]
    granted_ttl: i64,
}
