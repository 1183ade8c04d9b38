//! TODO

use super::{Context, State};
use crate::api::Rejection;
use crate::api::settings::{SettingsRequest, SettingsResponse};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings;

impl State {
    pub(super) fn execute_settings(
        &mut self,
        _context: &Context,
        _request: &SettingsRequest,
    ) -> Result<SettingsResponse, Rejection> {
        Err(Rejection::UnsupportedVersion)
    }

    /// Checks the alarms, the quota and the limits of a transaction.
    pub(super) fn check_limits(&self, _context: &Context, _request: &crate::api::Request) -> Result<(), Rejection> {
        Ok(())
    }
}
