//! TODO

use model::api::cluster::{ClusterRequest, ClusterResponse};
use model::call::{Outcome, Protocol};

use crate::workload::client::exchange::Exchange;

pub(super) fn supports(_request: &ClusterRequest, _protocol: Protocol) -> bool {
    true
}

pub(super) async fn send(_exchange: &Exchange, _request: &ClusterRequest) -> Result<ClusterResponse, Outcome> {
    Err(Outcome::NotApplied)
}
