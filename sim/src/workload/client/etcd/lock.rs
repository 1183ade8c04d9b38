//! TODO

use model::api::lock::{LockRequest, LockResponse};
use model::call::{Outcome, Protocol};

use crate::workload::client::exchange::Exchange;

pub(super) fn supports(_request: &LockRequest, _protocol: Protocol) -> bool {
    true
}

pub(super) async fn send(_exchange: &Exchange, _request: &LockRequest) -> Result<LockResponse, Outcome> {
    Err(Outcome::NotApplied)
}
