//! TODO

use model::api::auth::{AuthRequest, AuthResponse};
use model::call::{Outcome, Protocol};

use crate::workload::client::exchange::Exchange;

pub(super) fn supports(_request: &AuthRequest, _protocol: Protocol) -> bool {
    true
}

pub(super) async fn send(_exchange: &Exchange, _request: &AuthRequest) -> Result<AuthResponse, Outcome> {
    Err(Outcome::NotApplied)
}
