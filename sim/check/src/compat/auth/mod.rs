//! Checks authentication and authorization while users, roles and permissions change.
//!
//! ```text
//!  auth changes ──► AuthModel: what may and ──┬──► served    nothing is served without permission
//!                   what must hold at a       ├──► denied    no authorized request is denied
//!                   moment                    ├──► tokens    a token ends with its password or user, and only then
//!                                             ├──► effects   only authorized writes change keys
//!                                             └──► watches   revoking a permission cancels its watches
//! ```
//!
//! The rules see only requests and responses, not the log or the store's code. Requests are [ordered](moment) by the
//! clock and by the revisions in their responses. Where the order or an outcome is unknown, any possibility passes.

pub mod denied;
pub mod effects;
pub mod exchange;
pub mod model;
pub mod moment;
pub mod request;
pub mod served;
pub mod tokens;
pub mod watches;

use crate::history::Violation;
use exchange::Exchange;
use model::AuthModel;

/// Applies all rules.
///
/// # Errors
/// The first violation.
pub fn check(exchanges: &[Exchange]) -> Result<(), Violation> {
    let permissions = AuthModel::of(exchanges);
    let rules = [tokens::check, served::check, denied::check, effects::check, watches::check];
    rules.into_iter().try_for_each(|rule| rule(&permissions, exchanges))
}
