//! `GET /cluster/snapshot`: streams a backup.

use axum::body::Body;
use axum::extract::State;
use axum::http::{Uri, header};
use axum::response::IntoResponse;
use quorate::Consistency;
use quorate::inside::Platform;

use super::api::{RestApi, RestResult};
use super::query::QueryParams;
use super::store::query;

/// The backup has every write acknowledged before the request; with `consistency=stale`, this node's state. An error
/// closes the connection and leaves the client with an incomplete backup.
pub(crate) async fn get<P: Platform>(State(api): State<RestApi<P>>, uri: Uri) -> RestResult {
    let consistency = QueryParams::parse(&uri, &["consistency"])?.consistency()?;
    if consistency == Consistency::Stale {
        query(&api.store.node().read(consistency).await?, |_| ())?;
    }
    let (mut parts, recorder) = api.store.backup(consistency).await?;
    let bytes = recorder.record_after(std::iter::from_fn(move || parts.next_bytes().transpose()));
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::CONTENT_DISPOSITION, "attachment; filename=\"quorate.backup\""),
    ];
    Ok((headers, Body::from_stream(bytes)).into_response())
}
