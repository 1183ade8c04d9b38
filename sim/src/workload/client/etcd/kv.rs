//! TODO

use model::api::kv::{KvRequest, KvResponse};
use model::call::{Outcome, Protocol};

use crate::workload::client::exchange::Exchange;

pub(super) fn supports(_request: &KvRequest, _protocol: Protocol) -> bool {
    true
}

pub(super) async fn send(_exchange: &Exchange, _request: &KvRequest) -> Result<KvResponse, Outcome> {
    Err(Outcome::NotApplied)
}
