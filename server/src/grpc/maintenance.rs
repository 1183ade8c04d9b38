//! The service `Maintenance`.

use axum::Router;
use axum::http::header;
use axum::response::IntoResponse;
use axum::routing::get;
use quorate::Consistency;
use quorate::inside::Platform;
use serde_json::json;

use super::messages::{AlarmMember, AlarmRequest, AlarmResponse, Empty, StatusResponse};
use super::unary;
use crate::service::{Error, Store};

/// The release of etcd whose behaviour this API has. Clients compare it: Kubernetes uses consistent watches from 3.5.13 on.
const VERSION: &str = "3.6.16";
const STORAGE_VERSION: &str = "3.6.0";
/// The alarm of a member whose disk is full.
const NO_SPACE: i32 = 1;

pub(super) fn routes<P: Platform>(store: &Store<P>) -> Router {
    let status = unary(store, |store, Empty {}| async move {
        let view = store.view(Consistency::Stale).await?;
        let header = store.header(view.query(|state| quorate_kv::revision(state))?);
        let (cluster, applied) = (store.node().cluster(), view.applied().map_or(0, |last| last.index));
        let errors = if !store.node().is_led() { vec!["etcdserver: no leader".to_owned()] } else { vec![] };
        // The log and the state are on one volume, and clients only want to see that it is not empty.
        let size = i64::try_from(store.node().log().bytes()).unwrap_or(i64::MAX).max(1);
        Ok(StatusResponse {
            header: Some(header),
            version: VERSION.to_owned(),
            db_size: size,
            leader: cluster.leader.map_or(0, |leader| leader.0),
            raft_index: applied,
            raft_term: header.raft_term,
            raft_applied_index: applied,
            errors,
            db_size_in_use: size,
            is_learner: false,
            storage_version: STORAGE_VERSION.to_owned(),
        })
    });
    Router::new()
        .route("/etcdserverpb.Maintenance/Status", status)
        .route("/etcdserverpb.Maintenance/Alarm", unary(store, alarms))
        .route("/version", get(version))
}

/// `etcdctl endpoint health` asks for them.
async fn alarms<P: Platform>(store: Store<P>, request: AlarmRequest) -> Result<AlarmResponse, Error> {
    if request.action != 0 {
        return Err(Error::Unsupported("alarms can only be listed: NOSPACE ends by itself when the disk has space"));
    }
    let view = store.view(Consistency::Stale).await?;
    let header = Some(store.header(view.query(|state| quorate_kv::revision(state))?));
    let full = store.node().cluster().disk_full.into_iter().filter(|_| matches!(request.alarm, 0 | NO_SPACE));
    Ok(AlarmResponse { header, alarms: full.map(|id| AlarmMember { member_id: id.0, alarm: NO_SPACE }).collect() })
}

/// Programs such as kubeadm ask for it before they use the other interfaces.
async fn version() -> impl IntoResponse {
    let versions = json!({ "etcdserver": VERSION, "etcdcluster": STORAGE_VERSION, "storage": STORAGE_VERSION });
    ([(header::CONTENT_TYPE, "application/json")], versions.to_string())
}
