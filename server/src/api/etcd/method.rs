//! A method of etcd's API, without its types and without an encoding: [protobuf](super::protobuf) and the [gateway](super::gateway) serve the same
//! ones.

use axum::http::request::Parts;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use prost::Message;
use quorate::Bytes;
use quorate::inside::Platform;
use quorate_kv::api::TxnRequest;
use quorate_kv::json::{self, Json};
use tonic::Status;

use crate::service::memory::{PoolPressure, Reserved};
use crate::service::origin::ClientOrigin;
use crate::service::{Credentials, EncodedResponse, Error, ServiceError, json_structure_bytes};

/// What a condition or an operation of a transaction takes in memory, with its copy and its response.
const TXN_PART_BYTES: usize = 768;
const STREAMED_STRUCTURE_BYTES: usize = 64 << 10;

/// One request as it came.
pub(super) enum EncodedRequest {
    Protobuf(Bytes),
    Json(Bytes),
}

impl EncodedRequest {
    /// About the memory that it takes when it is decoded, beside itself.
    pub(super) fn decoded_bytes(&self, is_txn: bool) -> usize {
        match self {
            Self::Protobuf(bytes) if is_txn => TxnRequest::count_parts(bytes) * TXN_PART_BYTES,
            Self::Protobuf(_) => 0,
            Self::Json(text) => 2 * text.len() + json_structure_bytes(text),
        }
    }

    /// Decodes a request of a stream. None of those has many parts.
    pub(super) fn decode_small<Q: Message + Json + Default>(self) -> Result<Q, Status> {
        if matches!(&self, Self::Json(text) if json_structure_bytes(text) > STREAMED_STRUCTURE_BYTES) {
            return Err(Status::invalid_argument("the request has too many objects or list items for this method"));
        }
        self.decode()
    }

    pub(super) fn decode<Q: Message + Json + Default>(self) -> Result<Q, Status> {
        match self {
            Self::Protobuf(bytes) => Q::decode(bytes)
                .map_err(|error| Status::internal(format!("grpc: error unmarshalling request: {error}"))),
            Self::Json(text) => json::parse(&text).map_err(Status::invalid_argument),
        }
    }
}

/// How a call encodes its responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WireFormat {
    /// With what gRPC has before each: a byte that says that it is not compressed, and its length.
    Protobuf,
    Json,
    /// One of a stream of the gateway.
    JsonLine,
}

impl WireFormat {
    pub(super) async fn encode<P: Platform>(
        self,
        response: Reserved<impl Message + Json + 'static>,
    ) -> Result<EncodedResponse, Status> {
        let append = move |response: &_, out| self.append(response, out);
        let payload = EncodedResponse::encode::<P, _>(response, Message::encoded_len, append).await?;
        if self == Self::Protobuf && u32::try_from(payload.bytes.len()).is_err() {
            Err(too_large())
        } else {
            Ok(payload)
        }
    }

    fn append(self, response: &(impl Message + Json), mut out: Vec<u8>) -> Vec<u8> {
        if self == Self::Protobuf {
            let len = response.encoded_len();
            out.reserve(5 + len);
            out.push(0);
            out.extend(u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes());
            response.encode_raw(&mut out);
            return out;
        }
        let (before, after) = if self == Self::JsonLine { ("{\"result\":", "}\n") } else { ("", "") };
        let mut text = String::from_utf8(out).unwrap_or_default() + before;
        response.write(&[], &mut text);
        (text + after).into_bytes()
    }
}

fn too_large() -> Status {
    Status::resource_exhausted("the response has more than 4 GiB: read it in pages")
}

/// The encoded response of a unary method.
pub(super) enum UnaryResponse {
    Whole(EncodedResponse),
    /// Only as protobuf. If a part fails, the call ends with that status within its message.
    Chunked(MessageStream<Bytes>, PoolPressure),
}

impl UnaryResponse {
    /// One gRPC message of `head` and `parts`, which have so many bytes. Protobuf merges messages that follow each other.
    pub(super) fn chunked(
        head: &impl Message,
        parts_bytes: u64,
        parts: BoxStream<'static, Result<Bytes, Error>>,
        demand: PoolPressure,
    ) -> Result<Self, Status> {
        let len = u32::try_from(head.encoded_len() as u64 + parts_bytes).map_err(|_| too_large())?;
        let first = Bytes::from([&[0][..], &len.to_be_bytes(), &head.encode_to_vec()].concat());
        Ok(Self::Chunked(stream::iter([Ok(first)]).chain(parts.err_into()).boxed(), demand))
    }
}

/// What a client says beside its requests.
#[derive(Clone, Copy, Debug)]
pub(super) struct CallMetadata {
    /// Whether it wants an error instead of an answer where no leader is known.
    pub(super) needs_leader: bool,
    /// Whether it is the Go client of etcd 3.4 or 3.5.
    is_old_client: bool,
}

/// What decides whether a call is admitted.
pub(super) struct CallHead {
    pub(super) metadata: CallMetadata,
    pub(super) credentials: Option<Credentials>,
    pub(super) origin: ClientOrigin,
    pub(super) format: WireFormat,
}

impl CallHead {
    pub(super) fn of(head: &Parts, format: WireFormat) -> Self {
        let origin = head.extensions.get().cloned().unwrap_or_default();
        Self { metadata: CallMetadata::of(head), credentials: Credentials::of(&head.headers), origin, format }
    }
}

impl CallMetadata {
    fn of(Parts { headers, .. }: &Parts) -> Self {
        let wanted = headers.get("hasleader").or_else(|| headers.get("grpc-metadata-hasleader"));
        let is_old_client =
            headers.get("client-api-version").is_some_and(|version| version == "3.4" || version == "3.5");
        Self { needs_leader: wanted.is_some_and(|wanted| wanted == "true"), is_old_client }
    }

    /// An error as this client knows it.
    pub(super) fn status(self, error: Error) -> Status {
        match error {
            // Only then it asks another node.
            Error::Service(ServiceError::Learner) if self.is_old_client => Status::unavailable(error.to_string()),
            error => error.into(),
        }
    }
}

pub(super) type MessageStream<T> = BoxStream<'static, Result<T, Status>>;
/// Reads the one request of a call. Nothing is read before it is polled.
pub(super) type RequestFuture = BoxFuture<'static, Result<EncodedRequest, Status>>;
type HandlerFn<Q, A> = Box<dyn Fn(CallHead, Q) -> BoxFuture<'static, Result<A, Status>> + Send + Sync>;

/// A call is admitted before any of its requests is read.
pub(super) enum MethodHandler {
    Unary(HandlerFn<RequestFuture, UnaryResponse>),
    Streaming(HandlerFn<MessageStream<EncodedRequest>, MessageStream<Bytes>>),
}

pub(super) struct GrpcMethod {
    pub(super) handler: MethodHandler,
    /// The longest request, as protobuf.
    pub(super) bytes_max: usize,
}
