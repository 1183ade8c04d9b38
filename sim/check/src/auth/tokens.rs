//! A token is dead after its user's password was set, its tokens were ended, or the user was deleted: even if the user is made again with the same
//! password. It lives through all other changes, which it does not in etcd (issue 13300).

use super::exchange::{AuthResult, Credential, Exchange};
use super::model::AuthModel;
use super::model::Certainty::Possibly;
use super::moment::Moment;
use crate::history::Violation;

/// The first property.
pub const ENDS: &str = "a token ends with its user's password";
/// The second one.
pub const LIVES: &str = "a token lives through changes that do not end it";

/// # Errors
/// The first token that was accepted or refused wrongly.
pub fn check(permissions: &AuthModel<'_>, exchanges: &[Exchange]) -> Result<(), Violation> {
    for exchange in exchanges.iter().filter(|exchange| matches!(exchange.credential, Credential::Token(_))) {
        let (at, token) = (Moment::of(exchange), &exchange.credential);
        if exchange.answer.is_served()
            && !permissions.is_auth_off(Possibly, at)
            && !permissions.is_valid(Possibly, at, token)
        {
            return Err(exchange.violates(ENDS, "the token had ended by then"));
        }
        if exchange.answer == AuthResult::Unauthenticated && !permissions.may_be_invalid(at, token) {
            return Err(exchange.violates(LIVES, "nothing had ended the token"));
        }
    }
    Ok(())
}
