//! A watch ends when its right does, and only then. It tells nothing that was written after that, unless the right has come back: then the client could
//! read it anyway.

use super::exchange::{Credential, Exchange, Says};
use super::model::Holds::{Certainly, Possibly};
use super::model::Rights;
use super::moment::Moment;
use crate::history::Violation;

/// The first property.
pub const TELLS_BY_RIGHT: &str = "a watch tells nothing that was written after its right had ended";
/// The second one.
pub const ENDS_WITH_ITS_RIGHT: &str = "a watch ends when its right does, and only then";

/// A watch that has come past the end of its right may say how far it is so many more times.
const PROGRESS_MAX: usize = 2;

/// # Errors
/// The first watch that says what it must not.
pub fn check(rights: &Rights<'_>, exchanges: &[Exchange]) -> Result<(), Violation> {
    for watch in exchanges.iter().filter(|exchange| !exchange.messages.is_empty()) {
        let (begun, needs, mut progress) = (Moment::of(watch), watch.request.needs(), Vec::new());
        for (at_ns, says) in &watch.messages {
            let since =
                |holds, revision| rights.admits(holds, begun.lasting(revision, *at_ns), &watch.credential, &needs);
            match says {
                Says::Event { key, revision, .. } if !since(Possibly, *revision) => {
                    return Err(watch.violates(TELLS_BY_RIGHT, &format!("it told of {key} at revision {revision}")));
                }
                Says::Event { .. } => {}
                Says::Progress(revision) => {
                    progress.push(*revision);
                    if let Some(past) = progress.iter().rev().nth(PROGRESS_MAX).filter(|past| !since(Possibly, **past))
                    {
                        return Err(watch.violates(ENDS_WITH_ITS_RIGHT, &format!("it goes on after revision {past}")));
                    }
                }
                // It may have come while login was off, or have been checked against an earlier hash.
                Says::Denied if matches!(watch.credential, Credential::Password(..)) => {}
                Says::Denied if since(Certainly, 0) => {
                    return Err(watch.violates(ENDS_WITH_ITS_RIGHT, "it was ended, and had its right all the time"));
                }
                Says::Denied => {}
            }
        }
    }
    Ok(())
}
