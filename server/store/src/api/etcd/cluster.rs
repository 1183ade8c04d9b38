//! etcd's `Cluster` service: membership changes.

use quorate::Consistency;

use super::messages::{
    Member, MemberAddRequest, MemberAddResponse, MemberId, MemberListRequest, MemberUpdateRequest, Members,
};
use super::routes::{ADMIN, GrpcRoutes};
use crate::service::{Authz, MemberInfo, Service};

pub(super) fn add(routes: GrpcRoutes) -> GrpcRoutes {
    routes
        .service("etcdserverpb.Cluster")
        .unary("MemberList", &["cluster/member/list"], Authz::User, |store, request: MemberListRequest| async move {
            let consistency = if request.linearizable { Consistency::Linearizable } else { Consistency::Stale };
            Ok(members_response(&store, store.member_table(consistency).await?.list()))
        })
        .unary("MemberAdd", &["cluster/member/add"], ADMIN, |store, request: MemberAddRequest| async move {
            let (id, all) = store.add_member(&request.peer_urls, request.is_learner).await?;
            let Members { header, members } = members_response(&store, all);
            Ok(MemberAddResponse { header, member: members.iter().find(|member| member.id == id).cloned(), members })
        })
        .unary("MemberUpdate", &["cluster/member/update"], ADMIN, |store, request: MemberUpdateRequest| async move {
            Ok(members_response(&store, store.update_member(request.id, &request.peer_urls).await?))
        })
        .unary("MemberPromote", &["cluster/member/promote"], ADMIN, |store, MemberId { id }| async move {
            Ok(members_response(&store, store.promote_member(id).await?))
        })
        .unary("MemberRemove", &["cluster/member/remove"], ADMIN, |store, MemberId { id }| async move {
            Ok(members_response(&store, store.remove_member(id).await?))
        })
}

fn members_response(store: &Service, all: Vec<MemberInfo>) -> Members {
    let member = |info| {
        let MemberInfo { id, name, peer_urls, client_urls, is_learner, .. } = store.with_schemes(info);
        Member { id, name, peer_urls, client_urls, is_learner }
    };
    Members { header: Some(store.header(0)), members: all.into_iter().map(member).collect() }
}
