//! A method of etcd's API, without its types and without an encoding: [protobuf](super::protobuf) and the [gateway](super::gateway) serve the same
//! ones.

use axum::http::request::Parts;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use prost::Message;
use quorate::Bytes;
use quorate_kv::json::{self, Json};
use tonic::Status;

use crate::origin::Origin;
use crate::service::{Credentials, Denial, Error};

/// One request as it came.
pub(super) enum Encoded {
    Protobuf(Bytes),
    Json(Bytes),
}

impl Encoded {
    pub(super) fn decode<Q: Message + Json + Default>(self) -> Result<Q, Status> {
        match self {
            Self::Protobuf(bytes) => Q::decode(bytes)
                .map_err(|error| Status::internal(format!("grpc: error unmarshalling request: {error}"))),
            Self::Json(text) => json::parse(&text).map_err(Status::invalid_argument),
        }
    }
}

/// One answer, which can be sent in either way.
pub(super) trait Answer: Send {
    /// With what gRPC has before it: a byte that says that it is not compressed, and its length.
    fn append_protobuf(&self, out: &mut Vec<u8>) -> Result<(), Status>;
    fn to_json(&self) -> String;
}

impl<A: Message + Json> Answer for A {
    fn append_protobuf(&self, out: &mut Vec<u8>) -> Result<(), Status> {
        let len = u32::try_from(self.encoded_len())
            .map_err(|_| Status::resource_exhausted("the answer has more than 4 GiB: read it in pages"))?;
        out.reserve(5 + len as usize);
        out.push(0);
        out.extend(len.to_be_bytes());
        self.encode_raw(out);
        Ok(())
    }

    fn to_json(&self) -> String {
        json::text(self)
    }
}

/// What a client says beside its requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct Metadata {
    /// Whether it wants an error instead of an answer where no leader is known.
    pub(super) needs_leader: bool,
    /// Whether it is the Go client of etcd 3.4 or 3.5.
    is_older: bool,
}

/// What decides whether a call is admitted.
pub(super) struct Head {
    pub(super) metadata: Metadata,
    pub(super) credentials: Option<Credentials>,
    pub(super) origin: Origin,
}

impl Head {
    pub(super) fn of(head: &Parts) -> Self {
        let origin = head.extensions.get().cloned().unwrap_or_default();
        Self { metadata: Metadata::of(head), credentials: Credentials::of(&head.headers), origin }
    }
}

impl Metadata {
    fn of(Parts { headers, .. }: &Parts) -> Self {
        let wanted = headers.get("hasleader").or_else(|| headers.get("grpc-metadata-hasleader"));
        let is_older = headers.get("client-api-version").is_some_and(|version| version == "3.4" || version == "3.5");
        Self { needs_leader: wanted.is_some_and(|wanted| wanted == "true"), is_older }
    }

    /// An error as this client knows it.
    pub(super) fn status(self, error: Error) -> Status {
        match error {
            // Only then it asks another node.
            Error::Denied(Denial::Learner) if self.is_older => Status::unavailable(error.to_string()),
            error => error.into(),
        }
    }
}

pub(super) type Messages<T> = BoxStream<'static, Result<T, Status>>;
/// Reads the one request of a call. Nothing is read before it is polled.
pub(super) type Unread = BoxFuture<'static, Result<Encoded, Status>>;
type Call<Q, A> = Box<dyn Fn(Head, Q) -> BoxFuture<'static, Result<A, Status>> + Send + Sync>;

/// A call is admitted before any of its requests is read.
pub(super) enum Calls {
    Unary(Call<Unread, Box<dyn Answer>>),
    Streaming(Call<Messages<Encoded>, Messages<Box<dyn Answer>>>),
}

pub(super) struct Method {
    pub(super) calls: Calls,
    /// The longest request, as protobuf.
    pub(super) bytes_max: usize,
}
