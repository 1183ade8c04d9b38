//! TODO

use model::api::watch::{WatchRequest, WatchResponse};
use model::call::{Outcome, Protocol};

use crate::workload::client::exchange::Exchange;

pub(super) fn supports(_request: &WatchRequest, _protocol: Protocol) -> bool {
    true
}

pub(super) async fn send(_exchange: &Exchange, _request: &WatchRequest) -> Result<WatchResponse, Outcome> {
    Err(Outcome::NotApplied)
}
