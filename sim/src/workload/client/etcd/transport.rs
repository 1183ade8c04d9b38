//! Calls a method of etcd's API by gRPC or through the JSON gateway.

use axum::body::Body;
use axum::http::{HeaderMap, Request};
use bytes::{Buf, Bytes, BytesMut};
use futures_util::{Stream, StreamExt, stream};
use http_body_util::BodyExt;
use model::call::{Outcome, Protocol};
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::errors::outcome_of;
use super::message::{Fields, Message};
use crate::workload::client::exchange::Exchange;

/// A method's path in gRPC, and below `/v3/` in the gateway.
pub(super) type Method = (&'static str, &'static str);

/// The prefix of a gRPC message: the compression flag and the length.
const PREFIX_BYTES: usize = 5;

/// Calls a unary method.
pub(super) async fn call(exchange: &Exchange, method: Method, request: Message) -> Result<Fields, Outcome> {
    let mut responses = open(exchange, method, stream::iter([request])).await;
    responses.next().await?.ok_or_else(|| Outcome::Unexpected("the call ended without a response".to_owned()))
}

/// Calls a method with a stream of requests.
pub(super) async fn open<'a>(
    exchange: &'a Exchange,
    (grpc, gateway): Method,
    requests: impl Stream<Item = Message> + Send + 'static,
) -> Responses<'a> {
    let is_grpc = exchange.protocol == Protocol::Grpc;
    let mut request = if is_grpc {
        Request::post(format!("/{grpc}")).header("content-type", "application/grpc").header("te", "trailers")
    } else {
        Request::post(format!("/v3/{gateway}"))
    };
    if matches!(&exchange.request, model::api::Request::Watch(watch) if watch.requires_leader()) {
        request = request.header(if is_grpc { "hasleader" } else { "grpc-metadata-hasleader" }, "true");
    }
    let body = requests.map(move |message| std::io::Result::Ok(encode(&message, is_grpc)));
    let (head, body) = exchange.http(request, Body::from_stream(body)).await.into_parts();
    Responses { exchange, body, buffer: BytesMut::new(), headers: head.headers }
}

fn encode(message: &Message, is_grpc: bool) -> Bytes {
    if !is_grpc {
        return message.to_json().to_string().into();
    }
    let bytes = message.to_protobuf();
    let len = u32::try_from(bytes.len()).expect("clients send short messages");
    [&[0][..], &len.to_be_bytes(), &bytes].concat().into()
}

/// The response stream of a call.
pub(super) struct Responses<'a> {
    exchange: &'a Exchange,
    body: Body,
    buffer: BytesMut,
    /// The headers, which carry the gRPC status if there are no messages; later the trailers.
    headers: HeaderMap,
}

impl Responses<'_> {
    /// The next response; `None` at the end of the stream.
    pub(super) async fn next(&mut self) -> Result<Option<Fields>, Outcome> {
        let is_grpc = self.exchange.protocol == Protocol::Grpc;
        loop {
            let taken = if is_grpc { self.take_protobuf() } else { self.take_json()? };
            if taken.is_some() {
                return Ok(taken);
            }
            match self.body.frame().await {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => self.buffer.extend_from_slice(&data),
                    Err(frame) => self.headers = frame.into_trailers().unwrap_or_default(),
                },
                // The connection would be reset.
                Some(Err(_)) => return Err(Outcome::Unknown),
                None if is_grpc => return self.status().map(|()| None),
                None if self.buffer.trim_ascii().is_empty() => return Ok(None),
                None => return Err(Outcome::Unexpected(format!("not JSON: {}", self.buffer.escape_ascii()))),
            }
        }
    }

    fn take_protobuf(&mut self) -> Option<Fields> {
        let len = PREFIX_BYTES + self.buffer.get(1..PREFIX_BYTES)?.get_u32() as usize;
        (self.buffer.len() >= len)
            .then(|| Fields::from_protobuf(self.buffer.split_to(len).freeze().slice(PREFIX_BYTES..)))
    }

    /// A stream wraps each response in `result`, and its error in `error`.
    fn take_json(&mut self) -> Result<Option<Fields>, Outcome> {
        let mut values = serde_json::Deserializer::from_slice(&self.buffer).into_iter::<Value>();
        let Some(Ok(mut value)) = values.next() else { return Ok(None) };
        let len = values.byte_offset();
        self.buffer.advance(len);
        if let Some(error) = value.get("error") {
            let error = if error.is_object() { error } else { &value };
            let code = error["code"].as_u64().unwrap_or(0);
            let text = error["message"].as_str().unwrap_or_default();
            return Err(outcome_of(self.exchange, code, text));
        }
        Ok(Some(Fields::Json(value.get_mut("result").map(Value::take).unwrap_or(value))))
    }

    fn status(&self) -> Result<(), Outcome> {
        let header = |name: &str| self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        match header("grpc-status").parse() {
            Ok(0) => Ok(()),
            Ok(code) => {
                Err(outcome_of(self.exchange, code, &percent_decode_str(header("grpc-message")).decode_utf8_lossy()))
            }
            Err(_) => Err(Outcome::Unexpected("the call ended without a status".to_owned())),
        }
    }
}
