//! `GET /cluster/health`: the verdict on the cluster. It is 200 whatever the verdict is: probes use `/readyz`.

use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use quorate::inside::Platform;

use super::api::RestApi;
use super::query::QueryParams;
use super::response::json;
use crate::api::problem::Problem;

pub(crate) async fn get<P: Platform>(State(api): State<RestApi<P>>, uri: Uri) -> Result<Response, Problem> {
    QueryParams::parse(&uri, &[])?;
    Ok(json(&api.store.health().await))
}
