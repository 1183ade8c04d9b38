//! `GET /metrics` for Prometheus, and `GET /cluster/metrics` for the graphs of the web UI.

use axum::http::{Uri, header};
use axum::response::{IntoResponse, Response};
use prometheus_client::encoding::prometheus_text::CONTENT_TYPE;
use serde::Serialize;

use super::api::RestResult;
use super::query::QueryParams;
use super::response::json;
use crate::api::problem::{Problem, ProblemType};
use crate::observability::metrics::MetricsExporter;
use crate::service::{METRIC_SAMPLE_INTERVAL, SampleColumns};

#[derive(Serialize)]
struct RecentMetricsJson {
    interval_seconds: u64,
    nodes: Vec<NodeSamplesJson>,
    missing: Vec<String>,
}

#[derive(Serialize)]
struct NodeSamplesJson {
    node: String,
    #[serde(flatten)]
    samples: SampleColumns,
}

/// Query parameters and `Accept` are ignored: every scraper reads this format.
pub(crate) async fn get(metrics: MetricsExporter) -> Result<Response, Problem> {
    let failed = |error| ProblemType::Internal.problem(format!("the metrics could not be gathered: {error}"));
    Ok(([(header::CONTENT_TYPE, CONTENT_TYPE)], metrics.scrape().await.map_err(failed)?).into_response())
}

pub(crate) async fn recent(metrics: MetricsExporter, uri: Uri) -> RestResult {
    QueryParams::parse(&uri, &[])?;
    metrics.sample_if_overdue().await;
    let all = metrics.store().cluster_samples().await;
    let nodes = all.items.into_iter().map(|(node, samples)| NodeSamplesJson { node, samples }).collect();
    Ok(json(&RecentMetricsJson { interval_seconds: METRIC_SAMPLE_INTERVAL.as_secs(), nodes, missing: all.missing }))
}
