//! TODO

use model::api::settings::{SettingsRequest, SettingsResponse};
use model::call::{Outcome, Protocol};

use crate::workload::client::exchange::Exchange;

pub(super) fn supports(_request: &SettingsRequest, _protocol: Protocol) -> bool {
    true
}

pub(super) async fn send(_exchange: &Exchange, _request: &SettingsRequest) -> Result<SettingsResponse, Outcome> {
    Err(Outcome::NotApplied)
}
