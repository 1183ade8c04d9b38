//! etcd's `Lock` and `Election` services, which share the lock queue of the REST API.

use futures_util::stream;
use quorate::Bytes;
use quorate_kv::api::DeleteRangeRequest;

use super::messages::{
    CampaignRequest, CampaignResponse, HeaderOnly, LeaderKey, LeaderRequest, LeaderResponse, LockRequest, LockResponse,
    ProclaimRequest, ResignRequest, UnlockRequest,
};
use super::routes::GrpcRoutes;
use crate::service::{Authz, ElectionObserver, Idempotency, LockKey, ServiceError};

pub(super) fn add(routes: GrpcRoutes) -> GrpcRoutes {
    routes
        .service("v3lockpb.Lock")
        .unary("Lock", &["lock/lock"], Authz::Permission, |store, LockRequest { name, lease }| async move {
            let (header, lock_key) =
                store.campaign(name, lease, Bytes::new()).await?.ok_or(ServiceError::SessionExpired)?;
            Ok(LockResponse { header: Some(header), key: lock_key.key })
        })
        .unary("Unlock", &["lock/unlock"], Authz::Permission, |store, UnlockRequest { key }| async move {
            let request = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
            let deleted = store.delete_range(request, Idempotency::NONE).await?;
            Ok(HeaderOnly { header: deleted.value.header })
        })
        .service("v3electionpb.Election")
        .unary("Campaign", &["election/campaign"], Authz::Permission, |store, request| async move {
            let CampaignRequest { name, lease, value } = request;
            let (header, key) = store.campaign(name, lease, value).await?.ok_or(ServiceError::ElectionNotLeader)?;
            let LockKey { name, key, revision: rev, lease } = key;
            Ok(CampaignResponse { header: Some(header), leader: Some(LeaderKey { name, key, rev, lease }) })
        })
        .unary("Proclaim", &["election/proclaim"], Authz::Permission, |store, request: ProclaimRequest| async move {
            Ok(HeaderOnly { header: Some(store.proclaim(&leader_key(request.leader)?, request.value).await?) })
        })
        .unary("Resign", &["election/resign"], Authz::Permission, |store, ResignRequest { leader }| async move {
            Ok(HeaderOnly { header: Some(store.resign(&leader_key(leader)?).await?) })
        })
        .unary("Leader", &["election/leader"], Authz::Permission, |store, LeaderRequest { name }| async move {
            let (header, holder) = store.holder(&name).await?;
            Ok(LeaderResponse { header: Some(header), kv: Some(holder.ok_or(ServiceError::ElectionNoLeader)?) })
        })
        .server_streaming("Observe", &["election/observe"], Authz::Permission, |store, LeaderRequest { name }| {
            stream::try_unfold(ElectionObserver::new(store, name), |mut observer| async move {
                let (header, holder) = observer.next().await?;
                Ok(Some((LeaderResponse { header: Some(header), kv: Some(holder) }, observer)))
            })
        })
}

fn leader_key(leader: Option<LeaderKey>) -> Result<LockKey, ServiceError> {
    let LeaderKey { name, key, rev: revision, lease } = leader.ok_or(ServiceError::NoLeaderKey)?;
    Ok(LockKey { name, key, revision, lease })
}
