//! etcd's `Lock` and `Election` services.

use futures_util::stream;
use model::api::lock::{Acquire, AcquireMethod, LeaderKey, LockRequest, LockResponse};
use model::api::{ByteString, Response};
use model::call::{Outcome, Protocol};

use super::kv::key_value;
use super::message::{Fields, Message};
use super::transport::{call, open};
use crate::workload::client::exchange::Exchange;

pub(super) fn supports(request: &LockRequest, _protocol: Protocol) -> bool {
    match request {
        LockRequest::Acquire(request) => !request.is_rest(),
        LockRequest::Get { .. } | LockRequest::Release { .. } | LockRequest::Malformed(_) => false,
        _ => true,
    }
}

pub(super) async fn send(exchange: &Exchange, request: &LockRequest) -> Result<LockResponse, Outcome> {
    let (method, request) = match request {
        LockRequest::Acquire(Acquire { name, lease, method: AcquireMethod::Lock, .. }) => {
            let request = with_name(name).int((2, "lease"), *lease);
            let response = call(exchange, ("v3lockpb.Lock/Lock", "lock/lock"), request).await?;
            return Ok(LockResponse::Locked { revision: response.revision(), key: response.bytes((2, "key")) });
        }
        LockRequest::Acquire(Acquire { name, lease, value, .. }) => {
            let request = with_name(name).int((2, "lease"), *lease).bytes((3, "value"), value);
            let response = call(exchange, ("v3electionpb.Election/Campaign", "election/campaign"), request).await?;
            let leader = response.message((2, "leader")).map_or_else(LeaderKey::default, |it| LeaderKey {
                name: it.bytes((1, "name")),
                key: it.bytes((2, "key")),
                rev: it.int((3, "rev")),
                lease: it.int((4, "lease")),
            });
            return Ok(LockResponse::Elected { revision: response.revision(), leader });
        }
        LockRequest::Leader { name } => {
            return call(exchange, ("v3electionpb.Election/Leader", "election/leader"), with_name(name))
                .await
                .map(leader);
        }
        LockRequest::Observe { name } => {
            let method = ("v3electionpb.Election/Observe", "election/observe");
            let mut responses = open(exchange, method, stream::iter([with_name(name)])).await;
            while let Some(response) = responses.next().await? {
                exchange.receive(Response::Lock(leader(response)));
            }
            return Err(Outcome::Unexpected("the stream ended without an error".to_owned()));
        }
        LockRequest::Unlock { key } => (("v3lockpb.Lock/Unlock", "lock/unlock"), Message::new().bytes((1, "key"), key)),
        LockRequest::Proclaim { leader, value } => {
            (("v3electionpb.Election/Proclaim", "election/proclaim"), with_leader(leader).bytes((2, "value"), value))
        }
        LockRequest::Resign { leader } => (("v3electionpb.Election/Resign", "election/resign"), with_leader(leader)),
        LockRequest::Get { .. } | LockRequest::Release { .. } | LockRequest::Malformed(_) => unreachable!("only REST"),
    };
    Ok(LockResponse::Done { revision: call(exchange, method, request).await?.revision() })
}

fn with_name(name: &ByteString) -> Message {
    Message::new().bytes((1, "name"), name)
}

fn with_leader(leader: &Option<LeaderKey>) -> Message {
    let Some(LeaderKey { name, key, rev, lease }) = leader else { return Message::new() };
    let leader = with_name(name).bytes((2, "key"), key).int((3, "rev"), *rev).int((4, "lease"), *lease);
    Message::new().message((1, "leader"), leader)
}

fn leader(response: Fields) -> LockResponse {
    let kv = response.message((2, "kv")).as_ref().map(key_value).unwrap_or_default();
    LockResponse::Leader { revision: response.revision(), kv }
}
