//! Erases the types of a method's handler, so that the code around it is compiled once and not for every method.

use std::any::Any;

use futures_util::future::BoxFuture;
use prost::Message;
use quorate_kv::api::TxnRequest;
use quorate_kv::json::{self, Json};
use tonic::Status;

use super::method::{BoxMessage, CallMetadata, EncodedRequest, MessageStream, UnaryResponse, WireFormat};
use crate::service::memory::Reserved;
use crate::service::{Error, Service};

/// Decodes the request of a unary method.
pub(super) type UnaryHandler = Box<dyn Fn(EncodedRequest) -> Result<Box<dyn UnaryCall>, Status> + Send + Sync>;
pub(super) type StreamHandler =
    Box<dyn Fn(Service, CallMetadata, MessageStream<EncodedRequest>) -> MessageStream<BoxMessage> + Send + Sync>;

/// A request or a response.
pub(super) trait ApiMessage: Message + Json + Default + 'static {}

impl<T: Message + Json + Default + 'static> ApiMessage for T {}

/// A handler's result: a response, with its memory reservation if it may be large.
pub(super) trait IntoReserved: Send + 'static {
    fn reserved(self) -> BoxMessage;
}

impl<T: ApiMessage> IntoReserved for T {
    fn reserved(self) -> BoxMessage {
        Reserved { value: Box::new(self), memory: None }
    }
}

impl<T: ApiMessage> IntoReserved for Reserved<T> {
    fn reserved(self) -> BoxMessage {
        Reserved { value: Box::new(self.value), memory: self.memory }
    }
}

/// A unary handler's result.
pub(super) enum UnaryOutput {
    Message(BoxMessage),
    /// The handler has encoded it.
    Encoded(Result<UnaryResponse, Status>),
}

impl<T: IntoReserved> From<T> for UnaryOutput {
    fn from(response: T) -> Self {
        Self::Message(response.reserved())
    }
}

/// A decoded request with its handler.
pub(super) trait UnaryCall: Send {
    /// The request as JSON, for the audit log.
    fn request_text(&self) -> String;
    fn is_read_only_txn(&self) -> bool;
    fn run(self: Box<Self>, store: Service, format: WireFormat) -> BoxFuture<'static, Result<UnaryOutput, Error>>;
}

pub(super) struct TypedCall<Q, H> {
    pub(super) request: Q,
    pub(super) handler: H,
}

impl<Q, H, F, A> UnaryCall for TypedCall<Q, H>
where
    Q: ApiMessage,
    H: FnOnce(Service, Q, WireFormat) -> F + Send + 'static,
    F: Future<Output = Result<A, Error>> + Send,
    A: Into<UnaryOutput>,
{
    fn request_text(&self) -> String {
        json::text(&self.request)
    }

    fn is_read_only_txn(&self) -> bool {
        let request: &dyn Any = &self.request;
        request.downcast_ref().is_some_and(TxnRequest::only_reads)
    }

    fn run(self: Box<Self>, store: Service, format: WireFormat) -> BoxFuture<'static, Result<UnaryOutput, Error>> {
        Box::pin(async move { Ok((self.handler)(store, self.request, format).await?.into()) })
    }
}
