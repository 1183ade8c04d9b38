//! TODO

use model::api::auth::{AuthRequest, AuthResponse};
use model::call::Outcome;

use crate::workload::client::exchange::Exchange;

pub(super) fn supports(_request: &AuthRequest) -> bool {
    true
}

pub(super) async fn send(_exchange: &Exchange, _request: &AuthRequest) -> Result<AuthResponse, Outcome> {
    Err(Outcome::NotApplied)
}
