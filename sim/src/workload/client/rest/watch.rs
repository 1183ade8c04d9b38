//! TODO

use model::api::watch::{WatchRequest, WatchResponse};
use model::call::Outcome;

use crate::workload::client::exchange::Exchange;

pub(super) fn supports(_request: &WatchRequest) -> bool {
    true
}

pub(super) async fn send(_exchange: &Exchange, _request: &WatchRequest) -> Result<WatchResponse, Outcome> {
    Err(Outcome::NotApplied)
}
