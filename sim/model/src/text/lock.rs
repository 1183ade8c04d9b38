//! Locks and elections.

use std::fmt::{self, Display, Formatter};

use super::{labeled, nonzero, or_none, when};
use crate::api::lock::{Acquire, AcquireMethod, LeaderKey, LockRequest, LockResponse};

impl Display for LockRequest {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acquire(acquire) => acquire.fmt(f),
            Self::Unlock { key } => write!(f, "unlock {key}"),
            Self::Proclaim { leader, value } => write!(f, "proclaim {value} as leader {}", or_none(leader.as_ref())),
            Self::Resign { leader } => write!(f, "resign as leader {}", or_none(leader.as_ref())),
            Self::Leader { name } => write!(f, "get the leader of {name}"),
            Self::Observe { name } => write!(f, "observe the election {name}"),
            Self::Get { name } => write!(f, "get the lock {name}"),
            Self::Release { name, token } => write!(f, "release the lock {name} with token {token}"),
            Self::Malformed([method, target, body, problem]) => write!(
                f,
                "send the malformed request `{method} {target}`, body `{body}`, expecting the problem {problem}"
            ),
        }
    }
}

impl Display for Acquire {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { name, lease, value, method } = self;
        let verb = if *method == AcquireMethod::Campaign { "campaign in" } else { "lock" };
        let value = labeled(" as", Some(value).filter(|value| !value.is_empty()));
        write!(f, "{verb} {name}{value}{}", nonzero(" with lease", *lease))?;
        if let AcquireMethod::Post { ttl_s: Some(ttl_s), .. } = method {
            write!(f, " for {ttl_s} s")?;
        }
        if let AcquireMethod::Post { wait_ms: Some(wait_ms), .. } = method {
            write!(f, ", waiting {wait_ms} ms")?;
        }
        Ok(())
    }
}

impl Display for LeaderKey {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} (token {}, lease {})", self.key, self.name, self.rev, self.lease)
    }
}

impl Display for LockResponse {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Locked { revision, key } => write!(f, "revision {revision}, locked with the key {key}"),
            Self::Elected { revision, leader } => write!(f, "revision {revision}, elected as {leader}"),
            Self::Held { entry, ttl_s, is_replayed } => {
                write!(f, "the entry {entry} for {ttl_s} s{}", when(*is_replayed, ", from an earlier attempt"))
            }
            Self::TimedOut { token, waited_ms } => write!(f, "a timeout after {waited_ms} ms, held by token {token}"),
            Self::Done { revision } => write!(f, "revision {revision}"),
            Self::Leader { revision, kv } => write!(f, "revision {revision}, leader {kv}"),
            Self::Status { revision, holder, waiting } => {
                let holder = or_none(holder.as_ref().map(|(entry, value)| format!("{entry} as {value}")));
                write!(f, "revision {revision}, holder {holder}, {waiting} waiting")
            }
            Self::Released { revision, released } => {
                write!(f, "revision {revision}, {}released", when(!released, "not "))
            }
            Self::Invalid => f.write_str("the expected problem"),
        }
    }
}
