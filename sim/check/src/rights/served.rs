//! Nothing is served after the change that took its right, nor before the one that gave it. A read of an old state may be judged by the rights of that
//! state: its revision says how old they can be.

use super::exchange::{Answer, Exchange};
use super::model::Holds::Possibly;
use super::model::Rights;
use super::moment::Moment;
use super::request::{Access, Request};
use crate::etcd::request::Span;
use crate::history::Violation;

/// The property.
pub const NEEDS_ITS_RIGHT: &str = "nothing is served without its right";

/// # Errors
/// The first request that was served without.
pub fn check(rights: &Rights<'_>, exchanges: &[Exchange]) -> Result<(), Violation> {
    let wrong = exchanges.iter().find(|exchange| exchange.answer.is_served() && !is_allowed(rights, exchange));
    wrong.map_or(Ok(()), |exchange| Err(exchange.violates(NEEDS_ITS_RIGHT, "no order of the changes allows that")))
}

fn is_allowed(rights: &Rights<'_>, exchange: &Exchange) -> bool {
    let (at, credential, mut needs) = (Moment::of(exchange), &exchange.credential, exchange.request.needs());
    if let Answer::Attached(keys) = &exchange.answer {
        needs.extend(keys.iter().map(|key| (Access::Read, Span::key(key))));
    }
    match exchange.request {
        Request::LogIn => rights.is_valid(Possibly, at, credential),
        Request::Change(_) if !rights.is_root(Possibly, at, credential) => rights.is_open(Possibly, at),
        _ => rights.admits(Possibly, at, credential, &needs),
    }
}
