//! The JSON gateway: serves a gRPC method as JSON over HTTP, like etcd's grpc-gateway. A stream has one response per
//! line.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, BodyDataStream, HttpBody};
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate::Bytes;
use quorate_kv::json::{Objects, Value};
use tonic::{Code, Status};

use super::method::{
    CallHead, EncodedRequest, GrpcMethod, MessageStream, MethodHandler, STREAMED_BYTES_MAX, UnaryResponse, WireFormat,
};
use crate::service::ReservedBody;
use crate::service::origin::ClientOrigin;

pub(super) async fn serve(method: Arc<GrpcMethod>, request: Request) -> Response {
    handle(&method, request).await.unwrap_or_else(|status| error_response(&status))
}

/// The response for an unknown path.
pub(super) async fn unknown() -> Response {
    error_response(&Status::not_found("Not Found"))
}

async fn handle(method: &GrpcMethod, request: Request) -> Result<Response, Status> {
    let origin = ClientOrigin::of(&request);
    let (head, body) = request.into_parts();
    let is_unary = matches!(method.handler, MethodHandler::Unary(_));
    let head = CallHead::of(&head.headers, origin, if is_unary { WireFormat::Json } else { WireFormat::JsonLine });
    // base64 encodes three bytes as four.
    let bytes_max = method.bytes_max.saturating_add(method.bytes_max / 3);
    // Memory for a body is reserved by its announced length.
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(too_long(bytes_max));
    }
    let mut requests = JsonRequests { body: Some(body.into_data_stream()), objects: Objects::default(), bytes_max };
    match &method.handler {
        MethodHandler::Unary(call) => {
            let request = async move {
                let first = requests.first().await?;
                // Drain the body, so that the connection can be reused.
                while requests.read().await? {}
                Ok(first)
            };
            match call(head, Box::pin(request)).await? {
                UnaryResponse::Whole(text) => Ok(ReservedBody::mark(json(StatusCode::OK, text.into()))),
                UnaryResponse::Chunked(..) => Err(Status::internal("a response in parts cannot be JSON")),
            }
        }
        MethodHandler::Streaming(call) => {
            let accepted = call(head).await?;
            if accepted.is_denied {
                requests.bytes_max = STREAMED_BYTES_MAX;
            }
            // Read the first request now, so that a failure sets the HTTP status.
            let first = requests.first().await?;
            let others = stream::try_unfold(requests, |mut requests| async move {
                Ok(requests.next().await?.map(|request| (request, requests)))
            });
            let responses = (accepted.serve)(stream::iter([Ok(first)]).chain(others).boxed());
            Ok(ReservedBody::mark(json(StatusCode::OK, lines(responses))))
        }
    }
}

fn too_long(bytes_max: usize) -> Status {
    Status::resource_exhausted(format!("a request may have {bytes_max} bytes of JSON at most"))
}

struct JsonRequests {
    /// `None` once the body has ended.
    body: Option<BodyDataStream>,
    objects: Objects,
    bytes_max: usize,
}

impl JsonRequests {
    /// An empty body is one request without fields.
    async fn first(&mut self) -> Result<EncodedRequest, Status> {
        Ok(self.next().await?.unwrap_or(EncodedRequest::Json(Bytes::new())))
    }

    async fn next(&mut self) -> Result<Option<EncodedRequest>, Status> {
        loop {
            if let Some(object) = self.objects.pop() {
                return Ok(Some(EncodedRequest::Json(object)));
            }
            if !self.read().await? {
                // The parser will report the error.
                let rest = Bytes::copy_from_slice(std::mem::take(&mut self.objects).rest().trim_ascii());
                return Ok((!rest.is_empty()).then_some(EncodedRequest::Json(rest)));
            }
        }
    }

    /// Returns whether there were more bytes.
    async fn read(&mut self) -> Result<bool, Status> {
        let Some(body) = &mut self.body else { return Ok(false) };
        let Some(bytes) = body.try_next().await.map_err(|error| Status::from_error(error.into_inner()))? else {
            self.body = None;
            return Ok(false);
        };
        if self.objects.rest().len() + bytes.len() > self.bytes_max {
            return Err(too_long(self.bytes_max));
        }
        self.objects.push(&bytes);
        Ok(true)
    }
}

/// Some clients expect exactly one line in each chunk. An error is the last line.
fn lines(responses: MessageStream<Bytes>) -> Body {
    let lines = stream::unfold(Some(responses), |responses| async move {
        let mut responses = responses?;
        Some(match responses.next().await? {
            Ok(line) => (line, Some(responses)),
            Err(status) => (error_line(&status).into(), None),
        })
    });
    Body::from_stream(lines.map(Ok::<_, Infallible>))
}

pub(crate) fn error_line(status: &Status) -> String {
    let code = i32::from(status.code());
    let http = http_status(status.code()).as_u16();
    let message = Value::from(status.message());
    format!("{{\"error\":{{\"grpc_code\":{code},\"http_code\":{http},\"code\":{code},\"message\":{message}}}}}\n")
}

pub(crate) fn error_response(status: &Status) -> Response {
    let code = i32::from(status.code());
    let message = Value::from(status.message());
    json(http_status(status.code()), format!("{{\"error\":{message},\"code\":{code},\"message\":{message}}}").into())
}

pub(super) fn json(status: StatusCode, body: Body) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Cancelled => StatusCode::from_u16(499).expect("it has three digits"),
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
