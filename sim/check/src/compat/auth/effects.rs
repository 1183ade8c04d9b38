//! Every watch event stems from a request that was not rejected and was authorized at that revision. This rule
//! therefore also covers writes that got no response.

use std::collections::BTreeSet;

use super::exchange::{AuthResult, Exchange, WatchNotice};
use super::model::AuthModel;
use super::model::Certainty::Possibly;
use super::moment::Moment;
use super::request::{Access, Request, Step};
use crate::etcd::request::KeyRange;
use crate::history::Violation;

/// A rejected write has no effect.
pub const CHANGES_NOTHING: &str = "a refused write changes nothing";
/// Only authorized writes change keys.
pub const WRITE_IS_AUTHORIZED: &str = "a key is changed only with the right to it";

/// # Errors
/// The first change that no request explains.
pub fn check(permissions: &AuthModel<'_>, exchanges: &[Exchange]) -> Result<(), Violation> {
    let mut seen = BTreeSet::new();
    for (watch, (_, event)) in
        exchanges.iter().flat_map(|watch| watch.messages.iter().map(move |message| (watch, message)))
    {
        let WatchNotice::Event { key, revision, value } = event else { continue };
        if !seen.insert((revision, key)) {
            continue;
        }
        let is_then = |write: &&Exchange| match write.answer {
            AuthResult::Served(Some(made)) => made == *revision,
            _ => write.answer.may_have_effect(),
        };
        let writers = exchanges.iter().filter(is_then).filter(|write| writes(&write.request, key, value.as_deref()));
        let writers: Vec<_> = writers.collect();
        let what = format!("{key} became {value:?} at revision {revision}");
        let Some(first) = writers.first() else {
            let why = format!("{what}, but every request for that change failed or was rejected");
            return Err(Violation::new(CHANGES_NOTHING, why, [watch.operation]));
        };
        let authorized = |write: &&Exchange| {
            let needs = [write.request.needs(), vec![(Access::Write, KeyRange::key(key))]].concat();
            permissions.authorizes(Possibly, Moment::of(write).at_write(*revision), &write.credential, &needs)
        };
        if !writers.iter().any(authorized) {
            return Err(first.violates(WRITE_IS_AUTHORIZED, &what));
        }
    }
    Ok(())
}

/// Whether `request` can set `key` to `value`, or delete the key if `value` is `None`.
fn writes(request: &Request, key: &str, value: Option<&str>) -> bool {
    let does = |step: &Step| match step {
        Step::Put { key: put, value: new, .. } => *put == key && value == Some(new),
        Step::Delete { span, .. } => value.is_none() && span.contains(key),
        Step::Get(_) | Step::If { .. } => false,
    };
    (value.is_none() && matches!(request, Request::Revoke(_))) || request.leaves().into_iter().any(does)
}
