//! The etcd that is imported: a client for the three methods that read its keys and leases.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use axum::http::Uri;
use axum::http::uri::PathAndQuery;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use quorate_kv::api::{RangeRequest, RangeResponse, ResponseHeader};
use tokio::time::{sleep, timeout};
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;
use tower::service_fn;

use super::error::ImportError;
use crate::address::Address;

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
}

impl Source {
    pub(super) async fn connect(address: &Address) -> Result<Self, ImportError> {
        let opened = timeout(CONNECT_WITHIN, Self::open(address.dialled())).await;
        opened.map_err(io::Error::from).flatten().map_err(|error| ImportError::Connect(address.clone(), error))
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

    async fn open(address: Address) -> io::Result<Self> {
        let origin = format!("http://{address}").parse().map_err(io::Error::other)?;
        let stream = quorate::inside::tokio::connect(&address.to_string()).await?;
        stream.set_nodelay(true)?;
        let shaken = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await;
        let (sender, connection) = shaken.map_err(io::Error::other)?;
        // It ends when the sender is dropped. The requests get its errors.
        tokio::spawn(connection);
        Ok(Self { address, origin, sender })
    }

    async fn call<Q, A>(&self, method: &'static str, request: Q) -> Result<A, ImportError>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        let mut sender = self.sender.clone();
        let service = service_fn(move |request| sender.send_request(request));
        let mut client = Grpc::with_origin(service, self.origin.clone()).max_decoding_message_size(ANSWER_BYTES_MAX);
        let silent = |_| Status::deadline_exceeded(format!("silent for {} s", ANSWER_WITHIN.as_secs()));
        let mut retries = 0..RETRIES;
        loop {
            let (request, path) = (Request::new(request.clone()), PathAndQuery::from_static(method));
            let answer = timeout(ANSWER_WITHIN, client.unary(request, path, ProstCodec::<Q, A>::default())).await;
            match answer.map_err(silent).flatten() {
                Ok(answer) => return Ok(answer.into_inner()),
                Err(status) if status.code() == Code::Unavailable && retries.next().is_some() => {}
                Err(status) => return Err(self.explain(&status)),
            }
            sleep(RETRY_AFTER).await;
        }
    }

    fn explain(&self, status: &Status) -> ImportError {
        let (address, text) = (self.address.clone(), status.message().to_owned());
        match (status.code(), status.message().strip_prefix("etcdserver: ")) {
            (_, Some("mvcc: required revision has been compacted")) => ImportError::Compacted,
            (_, Some("user name is empty" | "permission denied")) => ImportError::NeedsUser(address),
            (_, Some(_)) => ImportError::Refused(address, text),
            // The limit of this client, and that of the server.
            (Code::OutOfRange | Code::ResourceExhausted, None) => ImportError::TooLarge(text),
            (_, None) => ImportError::NoAnswer(address, text),
        }
    }
}

// Of etcd's messages, the fields that are needed here.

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
