//! The service `Cluster`.

use quorate::Consistency;
use quorate::inside::Platform;

use super::messages::{
    Member, MemberAddRequest, MemberAddResponse, MemberId, MemberListRequest, MemberUpdateRequest, Members,
};
use super::routes::Routes;
use crate::service::{Check, Listed, Right, Store};

pub(super) fn add<P: Platform>(routes: Routes<P>) -> Routes<P> {
    routes
        .service("etcdserverpb.Cluster")
        .unary(
            "MemberList",
            &["cluster/member/list"],
            Right::Login,
            |store, MemberListRequest { linearizable }| async move {
                let consistency = if linearizable { Consistency::Linearizable } else { Consistency::Stale };
                Ok(shown(&store, store.roster(consistency).await?.list()))
            },
        )
        .unary(
            "MemberAdd",
            &["cluster/member/add"],
            Right::Root(Check::Service),
            |store, MemberAddRequest { peer_urls, is_learner }| async move {
                let (id, all) = store.add_member(&peer_urls, is_learner).await?;
                let Members { header, members } = shown(&store, all);
                Ok(MemberAddResponse {
                    header,
                    member: members.iter().find(|member| member.id == id).cloned(),
                    members,
                })
            },
        )
        .unary(
            "MemberUpdate",
            &["cluster/member/update"],
            Right::Root(Check::Service),
            |store, MemberUpdateRequest { id, peer_urls }| async move {
                Ok(shown(&store, store.update_member(id, &peer_urls).await?))
            },
        )
        .unary(
            "MemberPromote",
            &["cluster/member/promote"],
            Right::Root(Check::Service),
            |store, MemberId { id }| async move { Ok(shown(&store, store.promote_member(id).await?)) },
        )
        .unary(
            "MemberRemove",
            &["cluster/member/remove"],
            Right::Root(Check::Service),
            |store, MemberId { id }| async move { Ok(shown(&store, store.remove_member(id).await?)) },
        )
}

fn shown<P: Platform>(store: &Store<P>, all: Vec<Listed>) -> Members {
    let member = |Listed { id, name, peer_urls, client_urls, is_learner, .. }| Member {
        id,
        name,
        peer_urls,
        client_urls,
        is_learner,
    };
    Members {
        header: Some(store.header(0)),
        members: all.into_iter().map(|listed| member(store.with_schemes(listed))).collect(),
    }
}
