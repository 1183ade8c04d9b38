//! etcd's `Lease` service.

use futures_util::stream;
use model::api::Response;
use model::api::lease::{LeaseRequest, LeaseResponse, LeaseStatus};
use model::call::{Outcome, Protocol};

use super::message::{Fields, Message};
use super::transport::{call, open};
use crate::workload::client::exchange::Exchange;

const KEEP_ALIVE: (&str, &str) = ("etcdserverpb.Lease/LeaseKeepAlive", "lease/keepalive");

pub(super) fn supports(request: &LeaseRequest, _protocol: Protocol) -> bool {
    !matches!(request, LeaseRequest::Page { .. })
}

pub(super) async fn send(exchange: &Exchange, request: &LeaseRequest) -> Result<LeaseResponse, Outcome> {
    // The gateway has two paths for some methods.
    let path = |paths: [&'static str; 2]| paths[exchange.call().node_index as usize % 2];
    Ok(match *request {
        LeaseRequest::Grant { id, ttl_s } => {
            let request = Message::new().int((1, "TTL"), ttl_s).int((2, "ID"), id);
            ttl(&call(exchange, ("etcdserverpb.Lease/LeaseGrant", "lease/grant"), request).await?)
        }
        LeaseRequest::Renew { id } => ttl(&call(exchange, KEEP_ALIVE, with_id(id)).await?),
        LeaseRequest::KeepAlive { ref ids } => {
            let mut responses = open(exchange, KEEP_ALIVE, stream::iter(ids.clone().into_iter().map(with_id))).await;
            while let Some(response) = responses.next().await? {
                exchange.receive(Response::Lease(ttl(&response)));
            }
            LeaseResponse::Ended
        }
        LeaseRequest::Revoke { id } => {
            let method = ("etcdserverpb.Lease/LeaseRevoke", path(["lease/revoke", "kv/lease/revoke"]));
            LeaseResponse::Revoked { revision: call(exchange, method, with_id(id)).await?.revision() }
        }
        LeaseRequest::TimeToLive { id, keys } => {
            let method = ("etcdserverpb.Lease/LeaseTimeToLive", path(["lease/timetolive", "kv/lease/timetolive"]));
            let response = call(exchange, method, with_id(id).bool((2, "keys"), keys)).await?;
            let missing = LeaseStatus { id, ttl_s: 0, remaining_s: -1 };
            let [id, remaining_s, ttl_s] = [(2, "ID"), (3, "TTL"), (4, "grantedTTL")].map(|field| response.int(field));
            let lease = Some(LeaseStatus { id, ttl_s, remaining_s }).filter(|status| *status != missing);
            LeaseResponse::TimeToLive {
                revision: Some(response.revision()),
                lease,
                keys: response.all_bytes((5, "keys")),
            }
        }
        LeaseRequest::List => {
            let method = ("etcdserverpb.Lease/LeaseLeases", path(["lease/leases", "kv/lease/leases"]));
            let response = call(exchange, method, Message::new()).await?;
            let ids = response.messages((2, "leases")).iter().map(|lease| lease.int((1, "ID"))).collect();
            LeaseResponse::List { revision: response.revision(), ids }
        }
        LeaseRequest::Page { .. } => unreachable!("only REST has pages"),
    })
}

fn with_id(id: i64) -> Message {
    Message::new().int((1, "ID"), id)
}

fn ttl(response: &Fields) -> LeaseResponse {
    LeaseResponse::Ttl {
        revision: Some(response.revision()),
        id: response.int((2, "ID")),
        ttl_s: response.int((3, "TTL")),
    }
}
