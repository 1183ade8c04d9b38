//! The service `Cluster`.

use quorate::Consistency;
use quorate::inside::Platform;

use super::messages::{
    Member, MemberAddRequest, MemberAddResponse, MemberId, MemberListRequest, MemberUpdateRequest, Members,
};
use super::routes::GrpcRoutes;
use crate::service::{Authz, MemberInfo, RootCheck, Store};

pub(super) fn add<P: Platform>(routes: GrpcRoutes<P>) -> GrpcRoutes<P> {
    routes
        .service("etcdserverpb.Cluster")
        .unary(
            "MemberList",
            &["cluster/member/list"],
            Authz::User,
            |store, MemberListRequest { linearizable }| async move {
                let consistency = if linearizable { Consistency::Linearizable } else { Consistency::Stale };
                Ok(members_response(&store, store.member_table(consistency).await?.list()))
            },
        )
        .unary(
            "MemberAdd",
            &["cluster/member/add"],
            Authz::Root(RootCheck::Service),
            |store, MemberAddRequest { peer_urls, is_learner }| async move {
                let (id, all) = store.add_member(&peer_urls, is_learner).await?;
                let Members { header, members } = members_response(&store, all);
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
            Authz::Root(RootCheck::Service),
            |store, MemberUpdateRequest { id, peer_urls }| async move {
                Ok(members_response(&store, store.update_member(id, &peer_urls).await?))
            },
        )
        .unary(
            "MemberPromote",
            &["cluster/member/promote"],
            Authz::Root(RootCheck::Service),
            |store, MemberId { id }| async move { Ok(members_response(&store, store.promote_member(id).await?)) },
        )
        .unary(
            "MemberRemove",
            &["cluster/member/remove"],
            Authz::Root(RootCheck::Service),
            |store, MemberId { id }| async move { Ok(members_response(&store, store.remove_member(id).await?)) },
        )
}

fn members_response<P: Platform>(store: &Store<P>, all: Vec<MemberInfo>) -> Members {
    let member = |MemberInfo { id, name, peer_urls, client_urls, is_learner, .. }| Member {
        id,
        name,
        peer_urls,
        client_urls,
        is_learner,
    };
    Members {
        header: Some(store.header(0)),
        members: all.into_iter().map(|info| member(store.with_schemes(info))).collect(),
    }
}
