//! The services `Lock` and `Election`.

use futures_util::stream;
use quorate::Bytes;
use quorate::inside::Platform;
use quorate_kv::api::DeleteRangeRequest;

use super::messages::{
    CampaignRequest, CampaignResponse, HeaderOnly, LeaderKey, LeaderRequest, LeaderResponse, LockRequest, LockResponse,
    ProclaimRequest, ResignRequest, UnlockRequest,
};
use super::routes::Routes;
use crate::service::{Denial, Observer, Right, Ticket};

pub(super) fn add<P: Platform>(routes: Routes<P>) -> Routes<P> {
    routes
        .service("v3lockpb.Lock")
        .unary("Lock", &["lock/lock"], Right::Permission, |store, LockRequest { name, lease }| async move {
            let (header, ticket) = store.queue_up(name, lease, Bytes::new()).await?.ok_or(Denial::SessionExpired)?;
            Ok(LockResponse { header: Some(header), key: ticket.key })
        })
        .unary("Unlock", &["lock/unlock"], Right::Permission, |store, UnlockRequest { key }| async move {
            let deleted = store.delete_range(DeleteRangeRequest { key, ..DeleteRangeRequest::default() }).await?;
            Ok(HeaderOnly { header: deleted.header })
        })
        .service("v3electionpb.Election")
        .unary(
            "Campaign",
            &["election/campaign"],
            Right::Permission,
            |store, CampaignRequest { name, lease, value }| async move {
                let (header, ticket) = store.queue_up(name, lease, value).await?.ok_or(Denial::NotElected)?;
                let Ticket { name, key, revision: rev, lease } = ticket;
                Ok(CampaignResponse { header: Some(header), leader: Some(LeaderKey { name, key, rev, lease }) })
            },
        )
        .unary(
            "Proclaim",
            &["election/proclaim"],
            Right::Permission,
            |store, ProclaimRequest { leader, value }| async move {
                Ok(HeaderOnly { header: Some(store.proclaim(&ticket(leader)?, value).await?) })
            },
        )
        .unary("Resign", &["election/resign"], Right::Permission, |store, ResignRequest { leader }| async move {
            Ok(HeaderOnly { header: Some(store.resign(&ticket(leader)?).await?) })
        })
        .unary("Leader", &["election/leader"], Right::Permission, |store, LeaderRequest { name }| async move {
            let (header, holder) = store.holder(&name).await?;
            Ok(LeaderResponse { header: Some(header), kv: Some(holder.ok_or(Denial::NobodyElected)?) })
        })
        .answers("Observe", &["election/observe"], Right::Permission, |store, LeaderRequest { name }| {
            stream::try_unfold(Observer::new(store, name), |mut observer| async move {
                let (header, holder) = observer.next().await?;
                Ok(Some((LeaderResponse { header: Some(header), kv: Some(holder) }, observer)))
            })
        })
}

fn ticket(leader: Option<LeaderKey>) -> Result<Ticket, Denial> {
    let LeaderKey { name, key, rev: revision, lease } = leader.ok_or(Denial::NoLeaderKey)?;
    Ok(Ticket { name, key, revision, lease })
}
