//! Checks what clients were served and refused while their rights were changed.
//!
//! ```text
//!  changes of rights ──► AuthModel: what may and what must hold ──┬──► served    nothing is served without its right
//!                        at a moment                           ├──► refused   nothing is refused that had its right all the time
//!                                                              ├──► tokens    a token ends with its password or its user, and only then
//!                                                              ├──► effects   every change of a key was made with the right to it
//!                                                              └──► watches   a watch ends when its right does
//! ```
//!
//! The rules know only what was asked and answered: neither the log, nor the store's code. Requests are [ordered](moment) by the clock and by the
//! revisions in their answers. Where that leaves the order open, or an outcome is unknown, each possibility is allowed.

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
/// The first one that does not hold.
pub fn check(exchanges: &[Exchange]) -> Result<(), Violation> {
    let permissions = AuthModel::of(exchanges);
    let rules = [tokens::check, served::check, denied::check, effects::check, watches::check];
    rules.into_iter().try_for_each(|rule| rule(&permissions, exchanges))
}
