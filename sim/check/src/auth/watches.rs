//! A watch ends when its right does, and only then. It tells nothing that was written after that, unless the right has come back: then the client could
//! read it anyway.

use super::exchange::{Credential, Exchange, WatchNotice};
use super::model::AuthModel;
use super::model::Certainty::{Certainly, Possibly};
use super::moment::Moment;
use crate::history::Violation;

/// The first property.
pub const EVENT_IS_AUTHORIZED: &str = "a watch tells nothing that was written after its right had ended";
/// The second one.
pub const ENDS_ON_REVOKE: &str = "a watch ends when its right does, and only then";

/// A watch that has come past the end of its right may say how far it is so many more times.
const PROGRESS_MAX: usize = 2;

/// # Errors
/// The first watch that says what it must not.
pub fn check(permissions: &AuthModel<'_>, exchanges: &[Exchange]) -> Result<(), Violation> {
    for watch in exchanges.iter().filter(|exchange| !exchange.messages.is_empty()) {
        let (start, needs, mut progress) = (Moment::of(watch), watch.request.needs(), Vec::new());
        for (at_ns, notice) in &watch.messages {
            let since = |holds, revision| {
                permissions.authorizes(holds, start.until(revision, *at_ns), &watch.credential, &needs)
            };
            match notice {
                WatchNotice::Event { key, revision, .. } if !since(Possibly, *revision) => {
                    return Err(
                        watch.violates(EVENT_IS_AUTHORIZED, &format!("it told of {key} at revision {revision}"))
                    );
                }
                WatchNotice::Event { .. } => {}
                WatchNotice::Progress(revision) => {
                    progress.push(*revision);
                    if let Some(past) = progress.iter().rev().nth(PROGRESS_MAX).filter(|past| !since(Possibly, **past))
                    {
                        return Err(watch.violates(ENDS_ON_REVOKE, &format!("it goes on after revision {past}")));
                    }
                }
                // It may have come while login was off, or have been checked against an earlier hash.
                WatchNotice::Denied if matches!(watch.credential, Credential::Password(..)) => {}
                WatchNotice::Denied if since(Certainly, 0) => {
                    return Err(watch.violates(ENDS_ON_REVOKE, "it was ended, and had its right all the time"));
                }
                WatchNotice::Denied => {}
            }
        }
    }
    Ok(())
}
