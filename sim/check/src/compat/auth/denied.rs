//! No request is denied that was authorized throughout, and no valid credential is rejected.

use super::exchange::{AuthResult, Exchange};
use super::model::AuthModel;
use super::model::Certainty::Certainly;
use super::moment::Moment;
use super::request::Request;
use crate::etcd::request::KeyRange;
use crate::history::Violation;

/// Every denial has a cause.
pub const HAS_A_REASON: &str = "nothing is refused that had its right all the time";

/// # Errors
/// The first request that was denied without a cause.
pub fn check(permissions: &AuthModel<'_>, exchanges: &[Exchange]) -> Result<(), Violation> {
    let wrong = exchanges.iter().find(|exchange| is_wrongly_denied(permissions, exchange, exchanges));
    wrong.map_or(Ok(()), |exchange| Err(exchange.violates(HAS_A_REASON, "every order of the auth changes allows it")))
}

fn is_wrongly_denied(permissions: &AuthModel<'_>, exchange: &Exchange, all: &[Exchange]) -> bool {
    let at = Moment::of(exchange);
    let credential = &exchange.credential;
    match (&exchange.answer, &exchange.request) {
        (AuthResult::Unauthenticated, _) => !permissions.may_be_invalid(at, credential),
        (AuthResult::Forbidden, Request::Change(_)) if !permissions.is_root(Certainly, at, credential) => {
            permissions.is_auth_off(Certainly, at)
        }
        (AuthResult::Forbidden, request) => {
            let mut needs = request.needs();
            for (access, lease) in request.needs_of_leases() {
                let earlier = |other: &&Exchange| other.answer.may_have_effect() && !at.is_before(Moment::of(other));
                let attached = all.iter().filter(earlier).flat_map(|other| other.request.attaches());
                needs.extend(attached.filter(|(_, to)| *to == lease).map(|(key, _)| (access, KeyRange::key(key))));
            }
            permissions.authorizes(Certainly, at, credential, &needs)
        }
        _ => false,
    }
}
