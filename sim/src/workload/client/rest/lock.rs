//! TODO

use model::api::lock::{LockRequest, LockResponse};
use model::call::Outcome;

use crate::workload::client::exchange::Exchange;

pub(super) fn supports(_request: &LockRequest) -> bool {
    true
}

pub(super) async fn send(_exchange: &Exchange, _request: &LockRequest) -> Result<LockResponse, Outcome> {
    Err(Outcome::NotApplied)
}
