//! `GET /cluster/snapshot`: streams a backup.

use axum::body::Body;
use axum::extract::State;
use axum::http::{Uri, header};
use axum::response::IntoResponse;
use quorate::Consistency;

use super::api::{RestApi, RestResult};
use super::query::QueryParams;
use super::store::query;
use crate::api::problem::Problem;

/// The backup has every write acknowledged before the request; with `consistency=stale`, this node's state. An error
/// closes the connection and leaves the client with an incomplete backup.
pub(crate) async fn get(State(api): State<RestApi>, uri: Uri) -> RestResult {
    let params = QueryParams::parse(&uri, &["consistency", "format"])?;
    let consistency = params.consistency()?;
    let is_etcd = is_etcd_format(&params)?;
    if consistency == Consistency::Stale {
        query(&api.store.node().read(consistency).await?, |_| ())?;
    }
    let (body, disposition) = if is_etcd {
        api.store.bind_before_backup().await;
        let (pieces, recorder) = api.store.etcd_snapshot(api.store.node().read(consistency).await?).await?;
        let bytes = recorder.record_after(pieces.map(|piece| piece.map(|piece| piece.bytes)));
        (Body::from_stream(bytes), "attachment; filename=\"snapshot.db\"")
    } else {
        let (mut parts, recorder) = api.store.backup(consistency).await?;
        let bytes = recorder.record_after(std::iter::from_fn(move || parts.next_bytes().transpose()));
        (Body::from_stream(bytes), "attachment; filename=\"quorate.backup\"")
    };
    let headers = [(header::CONTENT_TYPE, "application/octet-stream"), (header::CONTENT_DISPOSITION, disposition)];
    Ok((headers, body).into_response())
}

fn is_etcd_format(params: &QueryParams) -> RestResult<bool> {
    match params.get("format") {
        None | Some(b"quorate") => Ok(false),
        Some(b"etcd") => Ok(true),
        Some(_) => Err(Problem::invalid_query("format must be quorate (the default) or etcd")),
    }
}
