//! TODO

use super::{Context, State};
use crate::api::Rejection;
use crate::api::lock::{LockRequest, LockResponse};

impl State {
    pub(super) fn execute_lock(
        &mut self,
        _context: &Context,
        _request: &LockRequest,
    ) -> Result<LockResponse, Rejection> {
        Err(Rejection::UnsupportedVersion)
    }
}
