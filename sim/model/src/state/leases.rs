//! TODO

use super::{Context, State};
use crate::api::Rejection;
use crate::api::lease::{LeaseRequest, LeaseResponse};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leases;

impl State {
    pub(super) fn execute_lease(
        &mut self,
        _context: &Context,
        _caller: &super::auth::Caller,
        _request: &LeaseRequest,
    ) -> Result<LeaseResponse, Rejection> {
        Err(Rejection::UnsupportedVersion)
    }
}
