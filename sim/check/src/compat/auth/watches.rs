//! A watch is canceled if and only if its permission is revoked. It delivers no later event, unless the permission has
//! been granted again, in which case the client could read the event anyway.

use super::exchange::{Credential, Exchange, WatchNotice};
use super::model::AuthModel;
use super::model::Certainty::{Certainly, Possibly};
use super::moment::Moment;
use crate::history::Violation;

/// A watch delivers no event from after the revocation of its permission.
pub const EVENT_IS_AUTHORIZED: &str = "a watch tells nothing that was written after its right had ended";
/// A watch is canceled if and only if its permission is revoked.
pub const ENDS_ON_REVOKE: &str = "a watch ends when its right does, and only then";

/// How many progress notifications a watch may still send after its permission is revoked.
const PROGRESS_MAX: usize = 2;

/// # Errors
/// The first watch that sends a forbidden message.
pub fn check(permissions: &AuthModel<'_>, exchanges: &[Exchange]) -> Result<(), Violation> {
    for watch in exchanges.iter().filter(|exchange| !exchange.messages.is_empty()) {
        let start = Moment::of(watch);
        let needs = watch.request.needs();
        let mut progress = Vec::new();
        for (at_ns, notice) in &watch.messages {
            let since = |certainty, revision| {
                permissions.authorizes(certainty, start.until(revision, *at_ns), &watch.credential, &needs)
            };
            match notice {
                WatchNotice::Event { key, revision, .. } if !since(Possibly, *revision) => {
                    return Err(watch
                        .violates(EVENT_IS_AUTHORIZED, &format!("the watch delivered {key} at revision {revision}")));
                }
                WatchNotice::Event { .. } => {}
                WatchNotice::Progress(revision) => {
                    progress.push(*revision);
                    if let Some(past) = progress.iter().rev().nth(PROGRESS_MAX).filter(|past| !since(Possibly, **past))
                    {
                        return Err(
                            watch.violates(ENDS_ON_REVOKE, &format!("the watch continues after revision {past}"))
                        );
                    }
                }
                // The password may have arrived with authentication disabled, or been checked against an old hash.
                WatchNotice::Denied if matches!(watch.credential, Credential::Password(..)) => {}
                WatchNotice::Denied if since(Certainly, 0) => {
                    return Err(watch.violates(ENDS_ON_REVOKE, "the watch was canceled although it was authorized"));
                }
                WatchNotice::Denied => {}
            }
        }
    }
    Ok(())
}
