//! A gRPC connection with its credentials, and the checks of its responses.

use axum::http::{HeaderMap, header};
use prost::Message;
use tokio::time::timeout;
use tonic::Status;

use crate::client::{ClientError, Endpoint, GrpcCall, GrpcChannel, RpcResult, TIMEOUT};

/// Clones share the connection.
#[derive(Clone)]
pub(super) struct BenchConnection {
    channel: GrpcChannel,
    metadata: HeaderMap,
}

impl BenchConnection {
    pub(super) async fn open(to: &Endpoint) -> Result<Self, ClientError> {
        let mut metadata = HeaderMap::new();
        if let Some(authorization) = to.authorization().await? {
            metadata.insert(header::AUTHORIZATION, authorization);
        }
        let opened = timeout(TIMEOUT, GrpcChannel::open(to, usize::MAX)).await;
        let channel = opened.map_err(|_| ClientError::Timeout(to.address().clone(), TIMEOUT))??;
        Ok(Self { channel, metadata })
    }

    pub(super) fn start(&self, path: &'static str, request: &impl Message) -> RpcResult<GrpcCall> {
        self.channel.start(path, self.metadata.clone(), request)
    }

    pub(super) fn stream(&self, path: &'static str) -> RpcResult<GrpcCall> {
        self.channel.stream(path, self.metadata.clone())
    }
}

pub(super) fn ensure(is_expected: bool, otherwise: &str) -> RpcResult<()> {
    if is_expected { Ok(()) } else { Err(Status::aborted(otherwise)) }
}

pub(super) fn stream_ended() -> Status {
    Status::aborted("the node has ended a stream")
}
