//! TODO

use model::api::kv::{KvRequest, KvResponse};
use model::call::Outcome;

use crate::workload::client::exchange::Exchange;

pub(super) fn supports(_request: &KvRequest) -> bool {
    true
}

pub(super) async fn send(_exchange: &Exchange, _request: &KvRequest) -> Result<KvResponse, Outcome> {
    Err(Outcome::NotApplied)
}
