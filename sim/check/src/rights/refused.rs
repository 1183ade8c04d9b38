//! Nothing is refused that had its right all the time, and no valid credential is called invalid.

use super::exchange::{Answer, Exchange};
use super::model::Holds::Certainly;
use super::model::Rights;
use super::moment::Moment;
use super::request::Request;
use crate::etcd::request::Span;
use crate::history::Violation;

/// The property.
pub const HAS_A_REASON: &str = "nothing is refused that had its right all the time";

/// # Errors
/// The first request that was refused without a reason.
pub fn check(rights: &Rights<'_>, exchanges: &[Exchange]) -> Result<(), Violation> {
    let wrong = exchanges.iter().find(|exchange| is_wronged(rights, exchange, exchanges));
    wrong.map_or(Ok(()), |exchange| Err(exchange.violates(HAS_A_REASON, "every order of the changes allows it")))
}

fn is_wronged(rights: &Rights<'_>, exchange: &Exchange, all: &[Exchange]) -> bool {
    let (at, credential) = (Moment::of(exchange), &exchange.credential);
    match (&exchange.answer, &exchange.request) {
        (Answer::Unauthenticated, _) => !rights.may_be_unknown(at, credential),
        (Answer::Forbidden, Request::Change(_)) if !rights.is_root(Certainly, at, credential) => {
            rights.is_open(Certainly, at)
        }
        (Answer::Forbidden, request) => {
            let mut needs = request.needs();
            for (access, lease) in request.needs_of_leases() {
                let earlier = |other: &&Exchange| other.answer.may_have_effect() && !at.is_before(Moment::of(other));
                let attached = all.iter().filter(earlier).flat_map(|other| other.request.attaches());
                needs.extend(attached.filter(|(_, to)| *to == lease).map(|(key, _)| (access, Span::key(key))));
            }
            rights.admits(Certainly, at, credential, &needs)
        }
        _ => false,
    }
}
