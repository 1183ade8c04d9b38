//! etcd's `Maintenance` service: status, alarms, hashes, snapshots, leadership transfer and defragmentation.

use quorate::Consistency;
use quorate::Reason;
use quorate_kv::Alarm;

use super::messages::{
    AlarmRequest, AlarmResponse, Empty, HashRequest, HashResponse, MoveLeaderRequest, StatusResponse,
};
use super::routes::{ADMIN, GrpcRoutes};
use super::{STORAGE_VERSION, snapshot};
use crate::service::{Authz, Error, MemberTable, RootCheck, Service};
use crate::util::version::ETCD_VERSION;

const ACTIVATE: i32 = 1;
const DEACTIVATE: i32 = 2;

pub(super) fn add(routes: GrpcRoutes) -> GrpcRoutes {
    routes
        .service("etcdserverpb.Maintenance")
        .unary("Status", &["maintenance/status"], Authz::User, status)
        .unary("Alarm", &["maintenance/alarm"], Authz::User, alarm)
        .unary("HashKV", &["maintenance/hashkv"], ADMIN, hash)
        .unary("Hash", &["maintenance/hash"], ADMIN, |store, Empty {}| async move {
            Ok(HashResponse { compact_revision: 0, hash_revision: 0, ..hash(store, HashRequest::default()).await? })
        })
        .server_streaming("Snapshot", &["maintenance/snapshot"], ADMIN, snapshot::send)
        .unary("MoveLeader", &["maintenance/transfer-leadership"], ADMIN, |store, request| async move {
            let MoveLeaderRequest { target } = request;
            store.move_leader(target).await.map(|()| Empty {})
        })
        .unary("Defragment", &["maintenance/defragment"], Authz::Root(RootCheck::Node), |store, Empty {}| async move {
            store.defragment().await.map(|()| Empty {})
        })
        .unary("Downgrade", &["maintenance/downgrade"], Authz::Root(RootCheck::Node), |_, Empty {}| async {
            Err::<Empty, _>(Error::Unsupported("Quorate has no downgrade through this API: see the page on upgrades"))
        })
}

async fn status(store: Service, _: Empty) -> Result<StatusResponse, Error> {
    let view = store.view(Consistency::Stale).await?;
    let header = store.header_of(&view)?;
    let table = MemberTable::of(&view)?;
    let sizes = store.sizes();
    // A header has the durable term, which on a slow disk is older than that of the leader.
    let leadership = store.node().leadership().current();
    let leader = leadership.leader.filter(|_| store.node().has_leader());
    let alarms =
        store.alarms(&view)?.into_iter().map(|alarm| format!("memberID:{} alarm:{} ", alarm.member, alarm.name()));
    let applied = store.public_index(view.applied().map_or(0, |last| last.index));
    Ok(StatusResponse {
        header: Some(header),
        version: ETCD_VERSION.to_owned(),
        db_size: sizes.total_bytes.cast_signed(),
        leader: leader.map_or(0, |leader| table.public_id(leader)),
        raft_index: applied,
        raft_term: store.public_term(leadership.term).max(header.raft_term),
        raft_applied_index: applied,
        errors: leader.is_none().then(|| "etcdserver: no leader".to_owned()).into_iter().chain(alarms).collect(),
        db_size_in_use: sizes.in_use_bytes.cast_signed(),
        is_learner: table.find(header.member_id).is_ok_and(|own| own.is_learner),
        storage_version: STORAGE_VERSION.to_owned(),
        db_size_quota: sizes.quota_bytes.cast_signed(),
        downgrade_info: Some(Empty {}),
    })
}

async fn alarm(store: Service, request: AlarmRequest) -> Result<AlarmResponse, Error> {
    let AlarmRequest { action, member, alarm: kind } = request;
    if !matches!(action, ACTIVATE | DEACTIVATE) {
        return list_alarms(&store, kind).await;
    }
    let alarm = Alarm { member, kind };
    let audit = |action| store.start_audit(action, &format!("{} member={member:x}", alarm.name()));
    let (header, changed) = if action == ACTIVATE {
        audit("alarm raise").finish_with(store.raise_alarm(alarm)).await?
    } else {
        audit("alarm disarm").finish_with(store.disarm_alarm(alarm)).await?
    };
    Ok(AlarmResponse { header: Some(header), alarms: Vec::from_iter(changed) })
}

/// Lists the alarms of one kind, or all of them if `kind` is 0.
async fn list_alarms(store: &Service, kind: i32) -> Result<AlarmResponse, Error> {
    // etcd lists alarms through its log, and `etcdctl endpoint health` relies on that to detect hung disks.
    store.node().check_disks().map_err(|why| Error::NotApplied(Reason::NotReady(why)))?;
    let all = store.alarms(&store.freshest_view().await?)?;
    let alarms = all.into_iter().filter(|alarm| kind == 0 || alarm.kind == kind).collect();
    Ok(AlarmResponse { header: Some(store.current_header().await?), alarms })
}

async fn hash(store: Service, HashRequest { revision }: HashRequest) -> Result<HashResponse, Error> {
    let (header, hash, compact_revision) = store.hash(revision).await?;
    let hash_revision = if revision > 0 { revision } else { header.revision };
    Ok(HashResponse { header: Some(header), hash, compact_revision, hash_revision })
}
