//! A token is invalid once its user's password is set, the user's tokens are revoked, or the user is deleted, even if
//! the user is then recreated with the same password. Unlike in etcd (issue 13300), it survives all other changes.

use super::exchange::{AuthResult, Credential, Exchange};
use super::model::AuthModel;
use super::model::Certainty::Possibly;
use super::moment::Moment;
use crate::history::Violation;

/// An invalidated token is never accepted.
pub const ENDS: &str = "a token ends with its user's password";
/// A valid token is never rejected.
pub const LIVES: &str = "a token lives through changes that do not end it";

/// # Errors
/// The first token that was wrongly accepted or rejected.
pub fn check(permissions: &AuthModel<'_>, exchanges: &[Exchange]) -> Result<(), Violation> {
    for exchange in exchanges.iter().filter(|exchange| matches!(exchange.credential, Credential::Token(_))) {
        let at = Moment::of(exchange);
        let token = &exchange.credential;
        if exchange.answer.is_served()
            && !permissions.is_auth_off(Possibly, at)
            && !permissions.is_valid(Possibly, at, token)
        {
            return Err(exchange.violates(ENDS, "the token had been invalidated by then"));
        }
        if exchange.answer == AuthResult::Unauthenticated && !permissions.may_be_invalid(at, token) {
            return Err(exchange.violates(LIVES, "nothing had invalidated the token"));
        }
    }
    Ok(())
}
