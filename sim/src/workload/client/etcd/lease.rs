//! TODO

use model::api::lease::{LeaseRequest, LeaseResponse};
use model::call::{Outcome, Protocol};

use crate::workload::client::exchange::Exchange;

pub(super) fn supports(_request: &LeaseRequest, _protocol: Protocol) -> bool {
    true
}

pub(super) async fn send(_exchange: &Exchange, _request: &LeaseRequest) -> Result<LeaseResponse, Outcome> {
    Err(Outcome::NotApplied)
}
