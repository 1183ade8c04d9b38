//! etcd's `Lease` service: grant, revoke, keep-alive and time to live.

use futures_util::future::join_all;
use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use quorate_core::probe;
use tonic::Status;

use super::messages::{
    Empty, HeaderOnly, LeaseGrantRequest, LeaseGrantResponse, LeaseId, LeaseKeepAliveResponse, LeaseLeasesResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use super::method::{CallMetadata, MessageStream};
use super::routes::GrpcRoutes;
use crate::service::memory::Reserved;
use crate::service::{Authz, Error, Idempotency, LeaseDetails, Service};
use crate::tuning::RENEWAL;

pub(super) fn add(routes: GrpcRoutes) -> GrpcRoutes {
    routes
        .service("etcdserverpb.Lease")
        .unary("LeaseGrant", &["lease/grant"], Authz::Permission, |store, LeaseGrantRequest { ttl, id }| async move {
            let (revision, id, ttl) = store.grant(id, ttl, Idempotency::NONE).await?;
            Ok(LeaseGrantResponse { header: Some(store.header(revision)), id, ttl, error: String::new() })
        })
        .unary("LeaseRevoke", &["lease/revoke", "kv/lease/revoke"], Authz::Permission, |store, request| async move {
            let LeaseId { id } = request;
            Ok(HeaderOnly { header: Some(store.header(store.revoke(id, Idempotency::NONE).await?)) })
        })
        .unary("LeaseLeases", &["lease/leases", "kv/lease/leases"], Authz::Permission, |store, Empty {}| async move {
            let listed = |(header, ids): (_, Vec<_>)| LeaseLeasesResponse {
                header: Some(header),
                leases: ids.into_iter().map(|id| LeaseId { id }).collect(),
            };
            Ok(store.leases().await?.map(listed))
        })
        .unary("LeaseTimeToLive", &["lease/timetolive", "kv/lease/timetolive"], Authz::Permission, time_to_live)
        .streaming("LeaseKeepAlive", &["lease/keepalive"], Authz::Permission, keep_alive)
}

async fn time_to_live(
    store: Service,
    LeaseTimeToLiveRequest { id, keys }: LeaseTimeToLiveRequest,
) -> Result<Reserved<LeaseTimeToLiveResponse>, Error> {
    Ok(store.time_to_live(id, keys).await?.map(|LeaseDetails { header, lease, keys }| {
        let (ttl, granted_ttl) =
            lease.map_or((-1, 0), |(lease, left)| (i64::try_from(left.as_secs()).unwrap_or(i64::MAX), lease.ttl_s));
        LeaseTimeToLiveResponse { header: Some(header), id, ttl, granted_ttl, keys }
    }))
}

/// Renews leases in request order. Pending requests are renewed together, because a client uses one stream for
/// thousands of leases.
fn keep_alive(
    store: Service,
    _: CallMetadata,
    requests: MessageStream<LeaseId>,
) -> impl Stream<Item = Result<LeaseKeepAliveResponse, Status>> + Send {
    let renewed = stream::try_unfold((store, requests.fuse()), |(store, mut requests)| async move {
        let Some(LeaseId { id }) = requests.try_next().await? else { return Ok(None) };
        let mut ids = vec![id];
        while ids.len() < RENEWAL.batch_max.get()
            && let Some(Some(request)) = requests.next().now_or_never()
        {
            ids.push(request?.id);
        }
        let responses = match renew(&store, &ids).await {
            // One forbidden lease must not let the others expire. Its error ends the stream.
            Err(Error::Permission(_)) if ids.len() > 1 => {
                probe!("renewal: a forbidden lease splits the renewals of a stream");
                let mut singly = join_all(ids.into_iter().map(|id| renew_alone(&store, id))).await;
                singly.sort_by_key(Result::is_err);
                singly
            }
            renewed => Vec::from_iter(responses(&store, ids, renewed?).map(Ok)),
        };
        Ok::<_, Status>(Some((stream::iter(responses), (store, requests))))
    });
    renewed.try_flatten()
}

async fn renew(store: &Service, ids: &[i64]) -> Result<(u64, Vec<i64>), Error> {
    match store.renew_batched(ids.to_vec()).await {
        // The forbidden lease may be that of another stream.
        Err(Error::Permission(_)) => Box::pin(store.renew(ids.to_vec(), Idempotency::NONE)).await,
        renewed => renewed,
    }
}

async fn renew_alone(store: &Service, id: i64) -> Result<LeaseKeepAliveResponse, Status> {
    let renewed = store.renew(vec![id], Idempotency::NONE).await?;
    Ok(responses(store, vec![id], renewed).next().ok_or_else(Error::unexpected_response)?)
}

fn responses(
    store: &Service,
    ids: Vec<i64>,
    (revision, ttls): (u64, Vec<i64>),
) -> impl Iterator<Item = LeaseKeepAliveResponse> + use<> {
    let header = Some(store.header(revision));
    ids.into_iter().zip(ttls).map(move |(id, ttl)| LeaseKeepAliveResponse { header, id, ttl })
}
