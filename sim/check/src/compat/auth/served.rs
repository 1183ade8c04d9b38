//! No request is served before its permission is granted or after it is revoked. A stale read may be authorized by the
//! permissions of the state that it reads: its revision bounds their age.

use super::exchange::{AuthResult, Exchange};
use super::model::AuthModel;
use super::model::Certainty::Possibly;
use super::moment::Moment;
use super::request::{Access, Request};
use crate::etcd::request::KeyRange;
use crate::history::Violation;

/// Every served request was authorized.
pub const NEEDS_PERMISSION: &str = "nothing is served without its right";

/// # Errors
/// The first request that was served without permission.
pub fn check(permissions: &AuthModel<'_>, exchanges: &[Exchange]) -> Result<(), Violation> {
    let wrong = exchanges.iter().find(|exchange| exchange.answer.is_served() && !is_allowed(permissions, exchange));
    wrong.map_or(Ok(()), |exchange| Err(exchange.violates(NEEDS_PERMISSION, "no order of the auth changes allows it")))
}

fn is_allowed(permissions: &AuthModel<'_>, exchange: &Exchange) -> bool {
    let at = Moment::of(exchange);
    let credential = &exchange.credential;
    let mut needs = exchange.request.needs();
    if let AuthResult::Attached(keys) = &exchange.answer {
        needs.extend(keys.iter().map(|key| (Access::Read, KeyRange::key(key))));
    }
    match exchange.request {
        Request::LogIn => permissions.is_valid(Possibly, at, credential),
        Request::Change(_) if !permissions.is_root(Possibly, at, credential) => permissions.is_auth_off(Possibly, at),
        _ => permissions.authorizes(Possibly, at, credential, &needs),
    }
}
