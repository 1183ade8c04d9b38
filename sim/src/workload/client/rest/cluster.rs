//! TODO

use model::api::cluster::{ClusterRequest, ClusterResponse};
use model::call::Outcome;

use crate::workload::client::exchange::Exchange;

pub(super) fn supports(_request: &ClusterRequest) -> bool {
    true
}

pub(super) async fn send(_exchange: &Exchange, _request: &ClusterRequest) -> Result<ClusterResponse, Outcome> {
    Err(Outcome::NotApplied)
}
