//! TODO

use super::{Context, State};
use crate::api::Rejection;
use crate::api::auth::{AuthRequest, AuthResponse};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Auth;

/// Who makes a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caller {
    /// A member, which has all permissions. The log is replayed as this caller.
    Node,
    Anonymous,
}

impl State {
    pub(super) fn execute_auth(
        &mut self,
        _context: &Context,
        _caller: &Caller,
        _request: &AuthRequest,
    ) -> Result<AuthResponse, Rejection> {
        Err(Rejection::UnsupportedVersion)
    }

    /// Checks that the caller is authenticated, and has the permissions for the request.
    pub fn authorize(
        &self,
        _context: &Context,
        _caller: &Caller,
        _request: &crate::api::Request,
    ) -> Result<(), Rejection> {
        Ok(())
    }
}
