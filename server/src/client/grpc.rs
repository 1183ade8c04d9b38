//! A gRPC client for etcd's API, used by `import` and `bench`.

use std::io;
use std::time::Duration;

use axum::http::uri::PathAndQuery;
use axum::http::{self, HeaderMap, Uri};
use futures_util::{StreamExt, stream};
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::time::timeout;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Status, Streaming};
use tonic_prost::ProstCodec;
use tower::{Service, service_fn};

use super::endpoint::Endpoint;
use super::error::ClientError;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

type HttpResponse = http::Response<Incoming>;
type RpcResult<T> = Result<T, Status>;

/// A protobuf message that the codec can encode and decode.
pub(crate) trait Proto: Message + Default + Clone + 'static {}

impl<M: Message + Default + Clone + 'static> Proto for M {}

/// One HTTP/2 connection. Clones share it.
#[derive(Clone)]
pub(crate) struct GrpcChannel {
    origin: Uri,
    sender: SendRequest<Body>,
    /// A longer message is rejected before it is buffered.
    message_bytes_max: usize,
}

impl GrpcChannel {
    pub(crate) async fn open(to: &Endpoint, message_bytes_max: usize) -> Result<Self, ClientError> {
        let failed = |error| ClientError::Connect(to.address().clone(), error);
        let origin = format!("{}://{}", if to.is_tls() { "https" } else { "http" }, to.address().dialled());
        let origin = origin.parse::<Uri>().map_err(io::Error::other).map_err(failed)?;
        let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(to.open(b"h2").await?)).await;
        let (sender, connection) = handshake.map_err(io::Error::other).map_err(failed)?;
        // The task ends when the sender is dropped. Its errors reach the requests.
        tokio::spawn(connection);
        Ok(Self { origin, sender, message_bytes_max })
    }

    pub(crate) async fn unary<A: Proto>(&self, path: &'static str, meta: HeaderMap, body: impl Proto) -> RpcResult<A> {
        let mut client = self.client();
        let path = PathAndQuery::from_static(path);
        with_timeout(client.unary(with_metadata(meta, body), path, ProstCodec::<_, A>::default())).await
    }

    /// Sends one request on a stream that stays open.
    pub(crate) async fn stream<A: Proto>(
        &self,
        path: &'static str,
        meta: HeaderMap,
        body: impl Proto,
    ) -> RpcResult<Streaming<A>> {
        let mut client = self.client();
        let path = PathAndQuery::from_static(path);
        let requests = with_metadata(meta, stream::iter([body]).chain(stream::pending()));
        with_timeout(client.streaming(requests, path, ProstCodec::<_, A>::default())).await
    }

    /// Sends one request, and receives a stream.
    pub(crate) async fn server_stream<A: Proto>(
        &self,
        path: &'static str,
        meta: HeaderMap,
        body: impl Proto,
    ) -> RpcResult<Streaming<A>> {
        let mut client = self.client();
        let path = PathAndQuery::from_static(path);
        with_timeout(client.server_streaming(with_metadata(meta, body), path, ProstCodec::<_, A>::default())).await
    }

    fn client(
        &self,
    ) -> Grpc<impl Service<http::Request<Body>, Response = HttpResponse, Error = hyper::Error, Future: Send> + use<>>
    {
        let mut sender = self.sender.clone();
        let service = service_fn(move |request| sender.send_request(request));
        Grpc::with_origin(service, self.origin.clone()).max_decoding_message_size(self.message_bytes_max)
    }
}

fn with_metadata<T>(metadata: HeaderMap, message: T) -> Request<T> {
    Request::from_parts(MetadataMap::from_headers(metadata), Extensions::new(), message)
}

async fn with_timeout<T>(call: impl Future<Output = RpcResult<tonic::Response<T>>>) -> RpcResult<T> {
    let timed_out = |_| Status::deadline_exceeded(format!("silent for {} s", RESPONSE_TIMEOUT.as_secs()));
    Ok(timeout(RESPONSE_TIMEOUT, call).await.map_err(timed_out)??.into_inner())
}
