//! The operations of a burst as gRPC calls on one HTTP/2 connection.

use std::future::pending;
use std::iter::repeat_n;

use axum::http::{HeaderMap, Request};
use bytes::{Buf, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use openraft_rt::AsyncRuntime;
use prost::Message;
use quorate_kv::api::{
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse, RangeRequest, RangeResponse,
    Request as Op, Response as OpResponse, SortOrder, TxnRequest, TxnResponse,
};
use quorate_sim::platform::{SimRuntime, SimStream};
use quorate_store::inside::etcd_messages::{WatchCreate, WatchKind, WatchRequest, WatchResponse};

use super::plan::{Behaviour, Client, Operation, STORED_KEYS, value_of};

const WATCH: &str = "Watch/Watch";
const PREFIX_BYTES: usize = 5;
/// As gRPC libraries do, the client lets no unread stream close the connection's window.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

pub(super) struct Connection {
    requests: SendRequest<Bytes>,
    behaviour: Behaviour,
    idle_streams: Vec<(ResponseFuture, SendStream<Bytes>)>,
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

impl Connection {
    pub(super) async fn open(stream: SimStream, client: &Client) -> Result<Self, String> {
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(client.window_bytes).initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let (requests, io) = builder.handshake(stream).await.map_err(text)?;
        drop(SimRuntime::spawn(io));
        let mut connection = Self { requests, behaviour: client.behaviour, idle_streams: Vec::new() };
        for _ in 0..client.idle_streams {
            let stream = connection.open_stream(WATCH).await?;
            connection.idle_streams.push(stream);
        }
        Ok(connection)
    }

    pub(super) async fn call(&self, operation: &Operation) -> Result<(), String> {
        let stored = RangeRequest { key: "stored/".into(), range_end: "stored0".into(), ..RangeRequest::default() };
        match operation {
            Operation::Put { key, bytes, .. } => {
                let value = value_of(key, *bytes).into();
                let put = PutRequest { key: key.clone().into(), value, ..PutRequest::default() };
                self.unary::<PutResponse>("KV/Put", put).await.map(drop)
            }
            Operation::Get { key, bytes } => {
                let get = RangeRequest { key: key.clone().into(), ..RangeRequest::default() };
                check(&self.unary::<RangeResponse>("KV/Range", get).await?.kvs, 1, *bytes)
            }
            Operation::List { bytes, is_sorted } => {
                let sort_order = if *is_sorted { SortOrder::Descend.into() } else { 0 };
                let found: RangeResponse = self.unary("KV/Range", RangeRequest { sort_order, ..stored }).await?;
                check(&found.kvs, STORED_KEYS, *bytes)
            }
            Operation::Take { key, bytes } => {
                let take = DeleteRangeRequest { key: key.clone().into(), prev_kv: true, ..Default::default() };
                check(&self.unary::<DeleteRangeResponse>("KV/DeleteRange", take).await?.prev_kvs, 1, *bytes)
            }
            Operation::Echo { key, bytes } => {
                let value = value_of(key, *bytes).into();
                let put = Op::Put(PutRequest { key: key.clone().into(), value, ..PutRequest::default() });
                let get = Op::Range(RangeRequest { key: key.clone().into(), ..RangeRequest::default() });
                let success = [put].into_iter().chain(repeat_n(get, STORED_KEYS)).map(Into::into).collect();
                let done: TxnResponse = self.unary("KV/Txn", TxnRequest { success, ..TxnRequest::default() }).await?;
                let found = done.responses.into_iter().flat_map(|op| match op.response {
                    Some(OpResponse::Range(range)) => range.kvs,
                    _ => Vec::new(),
                });
                check(&Vec::from_iter(found), STORED_KEYS, *bytes)
            }
            Operation::ListNew => {
                let limit = STORED_KEYS as i64;
                let list = RangeRequest { key: "put/".into(), range_end: "put0".into(), limit, ..stored };
                self.unary::<RangeResponse>("KV/Range", list).await.map(drop)
            }
            Operation::Watch { bytes } => {
                let RangeRequest { key, range_end, .. } = stored;
                let create = WatchCreate { key, range_end, start_revision: 2, ..WatchCreate::default() };
                let mut responses = self.send(WATCH, WatchRequest { kind: Some(WatchKind::Create(create)) }).await?;
                let mut kvs = Vec::new();
                while kvs.len() < STORED_KEYS {
                    let response: WatchResponse = responses.next().await?;
                    if response.canceled {
                        return Err(format!("the watcher is cancelled: {}", response.cancel_reason));
                    }
                    kvs.extend(response.events.into_iter().filter_map(|event| event.kv));
                }
                check(&kvs, STORED_KEYS, *bytes)
            }
        }
    }

    async fn unary<A: Message + Default>(&self, method: &str, request: impl Message) -> Result<A, String> {
        let mut responses = self.send(method, request).await?;
        let response = responses.next().await?;
        check_status(&responses.body.trailers().await.map_err(text)?.ok_or("there are no trailers")?)?;
        Ok(response)
    }

    async fn open_stream(&self, method: &str) -> Result<(ResponseFuture, SendStream<Bytes>), String> {
        let head = Request::post(format!("http://localhost/etcdserverpb.{method}"));
        let head = head.header("content-type", "application/grpc").body(()).expect("it is valid");
        self.requests.clone().ready().await.map_err(text)?.send_request(head, false).map_err(text)
    }

    async fn send(&self, method: &str, request: impl Message) -> Result<Responses, String> {
        let (response, mut out) = self.open_stream(method).await?;
        let message = request.encode_to_vec();
        let mut frame = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        let is_complete = self.behaviour != Behaviour::StopsSending;
        if !is_complete {
            frame.truncate(frame.len() / 2);
        }
        out.send_data(frame.into(), is_complete).map_err(text)?;
        if self.behaviour == Behaviour::StopsReading {
            pending::<()>().await;
        }
        let (head, body) = response.await.map_err(text)?.into_parts();
        check_status(&head.headers)?;
        Ok(Responses { body, buffer: BytesMut::new() })
    }
}

struct Responses {
    body: RecvStream,
    buffer: BytesMut,
}

impl Responses {
    async fn next<A: Message + Default>(&mut self) -> Result<A, String> {
        self.fill(PREFIX_BYTES).await?;
        self.buffer.advance(1);
        let len = self.buffer.get_u32() as usize;
        self.fill(len).await?;
        A::decode(self.buffer.split_to(len).freeze()).map_err(text)
    }

    async fn fill(&mut self, len: usize) -> Result<(), String> {
        while self.buffer.len() < len {
            let Some(chunk) = self.body.data().await.transpose().map_err(text)? else {
                check_status(&self.body.trailers().await.map_err(text)?.unwrap_or_default())?;
                return Err("the response ends early".to_owned());
            };
            self.body.flow_control().release_capacity(chunk.len()).map_err(text)?;
            self.buffer.extend_from_slice(&chunk);
        }
        Ok(())
    }
}

fn check_status(headers: &HeaderMap) -> Result<(), String> {
    match headers.get("grpc-status") {
        Some(code) if code != "0" => Err(format!("status {code:?}: {:?}", headers.get("grpc-message"))),
        _ => Ok(()),
    }
}

fn check(kvs: &[KeyValue], count: usize, bytes: usize) -> Result<(), String> {
    let is_right = |kv: &KeyValue| kv.value == value_of(&String::from_utf8_lossy(&kv.key), bytes);
    let right = kvs.iter().filter(|kv| is_right(kv)).count();
    if right == count && kvs.len() == count { Ok(()) } else { Err(format!("{right} right values among {}", kvs.len())) }
}
