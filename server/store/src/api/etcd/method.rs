//! A type-erased method of etcd's API, independent of the encoding: [protobuf](super::protobuf) and the
//! [gateway](super::gateway) serve the same methods.

use axum::http::{HeaderMap, HeaderName};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use prost::Message;
use quorate::Bytes;
use quorate_kv::api::TxnRequest;
use quorate_kv::auth::PermissionError;
use quorate_kv::json::{self, Json};
use tonic::Status;

use super::framing::PREFIX_BYTES;
use super::gzip;
use crate::service::memory::Reserved;
use crate::service::origin::ClientOrigin;
use crate::service::{Credentials, Error, Service, ServiceError, json_structure_bytes};

const HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");
const GATEWAY_HAS_LEADER: HeaderName = HeaderName::from_static("grpc-metadata-hasleader");
const CLIENT_VERSION: HeaderName = HeaderName::from_static("client-api-version");
/// The memory for one comparison or operation of a transaction, including its copy and its response.
const TXN_PART_BYTES: usize = 768;
const STREAMED_STRUCTURE_BYTES: usize = 64 << 10;
/// Every valid request of a streaming method fits: it has at most two keys.
pub(super) const STREAMED_BYTES_MAX: usize = 16 << 10;

/// One undecoded request.
pub(super) enum EncodedRequest {
    Protobuf(Bytes),
    Json(Bytes),
}

impl EncodedRequest {
    /// Estimates the additional memory that the decoded request takes.
    pub(super) fn decoded_bytes(&self, is_txn: bool) -> usize {
        match self {
            Self::Protobuf(bytes) if is_txn => TxnRequest::count_parts(bytes) * TXN_PART_BYTES,
            Self::Protobuf(_) => 0,
            Self::Json(text) => 2 * text.len() + json_structure_bytes(text),
        }
    }

    /// Decodes a streamed request, which never has many parts.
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

/// A response of any type.
pub(super) trait ResponseMessage: Send {
    fn protobuf_len(&self) -> usize;
    fn write_protobuf(&self, out: &mut Vec<u8>);
    fn write_json(&self, out: &mut String);
}

impl<T: Message + Json> ResponseMessage for T {
    fn protobuf_len(&self) -> usize {
        self.encoded_len()
    }

    fn write_protobuf(&self, out: &mut Vec<u8>) {
        self.encode_raw(out);
    }

    fn write_json(&self, out: &mut String) {
        self.write(&[], out);
    }
}

/// A response, with its memory reservation if it may be large.
pub(super) type BoxMessage = Reserved<Box<dyn ResponseMessage>>;

/// How a call encodes its responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WireFormat {
    /// With gRPC's frame header: the compression flag and the length.
    Protobuf,
    /// The same, but a message may be compressed.
    GzipProtobuf,
    Json,
    /// One line of a gateway stream.
    JsonLine,
}

impl WireFormat {
    pub(super) async fn encode(self, store: &Service, response: BoxMessage) -> Result<Bytes, Status> {
        let bytes = store.encode(response, |it| it.protobuf_len(), move |it, out| self.append(&**it, out)).await?;
        if self.is_protobuf() && u32::try_from(bytes.len()).is_err() { Err(too_large()) } else { Ok(bytes) }
    }

    fn is_protobuf(self) -> bool {
        matches!(self, Self::Protobuf | Self::GzipProtobuf)
    }

    fn append(self, response: &dyn ResponseMessage, mut out: Vec<u8>) -> Vec<u8> {
        if self.is_protobuf() {
            let len = response.protobuf_len();
            out.reserve(PREFIX_BYTES + len);
            out.push(0);
            out.extend(u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes());
            response.write_protobuf(&mut out);
            return if self == Self::GzipProtobuf { gzip::compress(out) } else { out };
        }
        let (before, after) = if self == Self::JsonLine { ("{\"result\":", "}\n") } else { ("", "") };
        let mut text = String::from_utf8(out).unwrap_or_default() + before;
        response.write_json(&mut text);
        (text + after).into_bytes()
    }
}

fn too_large() -> Status {
    Status::resource_exhausted("the response has more than 4 GiB: read it in pages")
}

/// The encoded response of a unary method.
pub(super) enum UnaryResponse {
    Whole(Bytes),
    /// Protobuf only. If a chunk fails, the call ends with that status in the middle of the message.
    Chunked(MessageStream<Bytes>),
}

impl UnaryResponse {
    /// One gRPC message made of `head` and `parts`, which total `parts_bytes`. Protobuf merges concatenated messages.
    pub(super) fn chunked(
        head: &impl Message,
        parts_bytes: u64,
        parts: BoxStream<'static, Result<Bytes, Error>>,
    ) -> Result<Self, Status> {
        let len = u32::try_from(head.encoded_len() as u64 + parts_bytes).map_err(|_| too_large())?;
        let first = Bytes::from([&[0][..], &len.to_be_bytes(), &head.encode_to_vec()].concat());
        Ok(Self::Chunked(stream::iter([Ok(first)]).chain(parts.err_into()).boxed()))
    }
}

/// The gRPC metadata of a call.
#[derive(Clone, Copy, Debug)]
pub(super) struct CallMetadata {
    /// Whether the call must fail while no leader is known (`hasleader`).
    pub(super) needs_leader: bool,
    /// Whether the caller is etcd's Go client, which alone sends `client-api-version`.
    pub(super) is_go_client: bool,
    /// Whether the caller is the Go client of etcd 3.4 or 3.5.
    is_old_client: bool,
    /// Why the caller was not authenticated, if the method reports that in its responses.
    pub(super) denial: Option<PermissionError>,
}

/// What is known about a call before its body is read.
pub(super) struct CallHead {
    pub(super) metadata: CallMetadata,
    pub(super) credentials: Option<Credentials>,
    pub(super) origin: ClientOrigin,
    pub(super) format: WireFormat,
}

impl CallHead {
    pub(super) fn of(headers: &HeaderMap, origin: ClientOrigin, format: WireFormat) -> Self {
        Self { metadata: CallMetadata::of(headers), credentials: Credentials::of(headers), origin, format }
    }
}

impl CallMetadata {
    fn of(headers: &HeaderMap) -> Self {
        let has_leader = headers.get(HAS_LEADER).or_else(|| headers.get(GATEWAY_HAS_LEADER));
        let version = headers.get(CLIENT_VERSION);
        Self {
            needs_leader: has_leader.is_some_and(|value| value == "true"),
            is_go_client: version.is_some(),
            is_old_client: version.is_some_and(|version| version == "3.4" || version == "3.5"),
            denial: None,
        }
    }

    /// Converts an error to the status that this client expects.
    pub(super) fn status(self, error: Error) -> Status {
        match error {
            // An old client retries on another node only for this code.
            Error::Service(ServiceError::Learner) if self.is_old_client => Status::unavailable(error.to_string()),
            error => error.into(),
        }
    }
}

pub(super) type MessageStream<T> = BoxStream<'static, Result<T, Status>>;
/// Reads the single request of a call. Nothing is read until the future is polled.
pub(super) type RequestFuture = BoxFuture<'static, Result<EncodedRequest, Status>>;
type CallFuture<A> = BoxFuture<'static, Result<A, Status>>;

/// A call is authorized before any of its requests is read.
pub(super) enum MethodHandler {
    Unary(Box<dyn Fn(CallHead, RequestFuture) -> CallFuture<UnaryResponse> + Send + Sync>),
    Streaming(Box<dyn Fn(CallHead) -> CallFuture<AcceptedStream> + Send + Sync>),
}

/// A streaming call whose requests may be read now.
pub(super) struct AcceptedStream {
    /// Whether the caller is not authenticated, so that [`STREAMED_BYTES_MAX`] limits its requests.
    pub(super) is_denied: bool,
    pub(super) serve: Box<dyn FnOnce(MessageStream<EncodedRequest>) -> MessageStream<Bytes> + Send>,
}

pub(super) struct GrpcMethod {
    pub(super) handler: MethodHandler,
    /// The size limit of a protobuf request.
    pub(super) bytes_max: usize,
}
