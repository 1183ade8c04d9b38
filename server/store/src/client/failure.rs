//! What a failed attempt says about its request, and what to do next.
//!
//! Only a failure that is known to precede the proposal counts as *not applied*. etcd's clients, like this one, have to
//! tell these apart by their texts.

use quorate_core::wire::Reason;

use crate::handle::Error;
use crate::messages::IDEMPOTENCY_CACHE_FULL;

/// gRPC's status codes.
pub(super) mod code {
    pub(in super::super) const OK: u8 = 0;
    pub(in super::super) const CANCELLED: u8 = 1;
    pub(in super::super) const UNKNOWN: u8 = 2;
    pub(in super::super) const INVALID_ARGUMENT: u8 = 3;
    pub(in super::super) const DEADLINE_EXCEEDED: u8 = 4;
    pub(in super::super) const ABORTED: u8 = 10;
    pub(in super::super) const UNIMPLEMENTED: u8 = 12;
    pub(in super::super) const INTERNAL: u8 = 13;
    pub(in super::super) const UNAVAILABLE: u8 = 14;
    pub(in super::super) const UNAUTHENTICATED: u8 = 16;
}

/// The text of a request without a token, in a cluster with authentication.
const ANONYMOUS: &str = "user name is empty";
/// How the texts begin with which a server asks a client to wait.
const OVERLOADS: [&str; 4] = ["too many requests", "too many logins", "too many watchers", "the node is busy"];

/// The failure of one attempt.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    /// What it means for a write.
    pub(super) error: Error,
    pub(super) remedy: Remedy,
    /// Whether the request must not be sent again, whatever the remedy does for later ones.
    pub(super) is_final: bool,
    /// The gRPC code, if the server has responded.
    pub(super) code: Option<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Remedy {
    /// The connection is fine.
    None,
    /// A new connection to the same endpoint gets a new token, and has room for more watches.
    Reconnect,
    FailOver,
}

impl Failure {
    /// The request has not left this process.
    pub(super) fn unsent(why: String) -> Self {
        Self::transient(Error::NotApplied(Reason::Unreachable(why)), Remedy::FailOver)
    }

    /// The connection has failed after the request was sent.
    pub(super) fn interrupted(why: String) -> Self {
        Self::transient(Error::Unknown(Reason::Unreachable(why)), Remedy::FailOver)
    }

    /// The connection has no room for another watch.
    pub(super) fn connection_full() -> Self {
        Self::transient(Error::NotApplied(Reason::Overloaded), Remedy::Reconnect)
    }

    pub(super) fn of_status(code: u8, text: &str, has_user: bool) -> Self {
        Self { code: Some(code), ..Self::classify(code, text, has_user) }
    }

    /// Whether the server has rejected the request with a text that contains `part`.
    pub(super) fn says(&self, part: &str) -> bool {
        matches!(&self.error, Error::Rejected(text) if text.contains(part))
    }

    /// Whether the server has refused the write only because of its idempotency key.
    pub(super) fn refuses_key(&self) -> bool {
        let is_full = matches!(&self.error, Error::NotApplied(Reason::NotReady(why)) if why == IDEMPOTENCY_CACHE_FULL);
        is_full || self.code == Some(code::UNIMPLEMENTED)
    }

    pub(super) fn may_be_applied(&self) -> bool {
        matches!(self.error, Error::Unknown(_))
    }

    fn classify(code: u8, text: &str, has_user: bool) -> Self {
        let text = text.strip_prefix("etcdserver: ").unwrap_or(text);
        let has = |part: &str| text.contains(part);
        let not_applied = |reason, remedy| Self::transient(Error::NotApplied(reason), remedy);
        if has(ANONYMOUS) && !has_user {
            return Error::Rejected("the cluster requires authentication; call Connect::user".to_owned()).into();
        }
        if code == code::UNAUTHENTICATED
            || has(ANONYMOUS)
            || has("invalid auth token")
            || has("revision of auth store is old")
        {
            return not_applied(Reason::NotReady(format!("the token is not accepted: {text}")), Remedy::Reconnect);
        }
        match text {
            "no leader" | "raft proposal dropped" => return not_applied(Reason::NoLeader, Remedy::FailOver),
            "rpc not supported for learner" | "not capable" => {
                return not_applied(Reason::NotReady(text.to_owned()), Remedy::FailOver);
            }
            IDEMPOTENCY_CACHE_FULL => return not_applied(Reason::NotReady(text.to_owned()), Remedy::None),
            "requested lease not found" => return Error::LeaseExpired.into(),
            "mvcc: database space exceeded" => return Error::QuotaExceeded.into(),
            // The caller asks where the history begins.
            "mvcc: required revision has been compacted" => return Error::Compacted { oldest: 0 }.into(),
            _ if OVERLOADS.iter().any(|start| text.starts_with(start)) => {
                return not_applied(Reason::Overloaded, Remedy::None);
            }
            _ => {}
        }
        if let Some(error) = response_too_large(text) {
            return error.into();
        }
        let unknown = |reason| Self::transient(Error::Unknown(reason), Remedy::FailOver);
        match code {
            code::UNAVAILABLE if text.starts_with("request timed out") => unknown(Reason::Timeout),
            code::UNAVAILABLE if text == "leader changed" => unknown(Reason::LeaderChanged),
            code::UNAVAILABLE | code::CANCELLED | code::UNKNOWN | code::DEADLINE_EXCEEDED | code::ABORTED => {
                unknown(Reason::Unreachable(text.to_owned()))
            }
            code::INTERNAL => Error::Internal(text.to_owned()).into(),
            _ => Error::Rejected(text.to_owned()).into(),
        }
    }

    fn transient(error: Error, remedy: Remedy) -> Self {
        Self { error, remedy, is_final: false, code: None }
    }
}

impl From<Error> for Failure {
    /// An error that another attempt would not change.
    fn from(error: Error) -> Self {
        Self { error, remedy: Remedy::None, is_final: true, code: None }
    }
}

fn response_too_large(text: &str) -> Option<Error> {
    let rest = text.strip_prefix("the write was applied at revision ")?;
    let revision = rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()?;
    Some(Error::ResponseTooLarge { revision, succeeded: rest.contains("a comparison failed").then_some(false) })
}

#[test]
fn only_known_refusals_count_as_not_applied() {
    let is_unknown = |code, text| Failure::of_status(code, text, true).may_be_applied();
    for text in ["etcdserver: request timed out", "etcdserver: server stopped", "etcdserver: leader changed", "new"] {
        assert!(is_unknown(code::UNAVAILABLE, text), "{text}");
    }
    assert!(is_unknown(code::UNKNOWN, "context canceled"));
    assert!(!is_unknown(code::UNAVAILABLE, "etcdserver: no leader"));
    assert!(!is_unknown(code::UNKNOWN, "raft proposal dropped"));
    let applied = Failure::of_status(9, "etcdserver: the write was applied at revision 12, but its response", true);
    assert!(matches!(applied.error, Error::ResponseTooLarge { revision: 12, succeeded: None }));
}

#[test]
fn only_a_full_cache_switches_keys_off() {
    let refuses_key =
        |text: &str| Failure::of_status(code::UNAVAILABLE, &format!("etcdserver: {text}"), true).refuses_key();
    assert!(refuses_key(IDEMPOTENCY_CACHE_FULL));
    assert!(!OVERLOADS.into_iter().any(refuses_key));
}
