//! `GET /metrics`. Query parameters and `Accept` are ignored: every scraper reads this format.

use axum::http::header;
use axum::response::{IntoResponse, Response};
use prometheus_client::encoding::prometheus_text::CONTENT_TYPE;
use quorate::inside::Platform;

use crate::api::problem::{Problem, ProblemType};
use crate::observability::metrics::MetricsExporter;

pub(crate) async fn get<P: Platform>(metrics: MetricsExporter<P>) -> Result<Response, Problem> {
    let failed = |error| ProblemType::Internal.problem(format!("the metrics could not be gathered: {error}"));
    Ok(([(header::CONTENT_TYPE, CONTENT_TYPE)], metrics.scrape().await.map_err(failed)?).into_response())
}
