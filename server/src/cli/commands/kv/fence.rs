//! Fencing tokens: proof that a lock is held, as one command-line argument.

use std::fmt;
use std::str::FromStr;

use quorate_store::inside::util::percent;

/// `KEY@TOKEN`. The lock is held while the key exists and its `create_revision` equals the token.
#[derive(Clone, Debug, PartialEq, Eq, serde::Deserialize)]
pub(crate) struct FencingToken {
    /// Percent-encoded.
    pub(crate) key: String,
    pub(crate) token: u64,
}

impl fmt::Display for FencingToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.key, self.token)
    }
}

impl FromStr for FencingToken {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = text.rsplit_once('@').filter(|(key, _)| !key.is_empty() && percent::decode(key).is_ok());
        // Token 0 would match every key that does not exist.
        let fence = parts.and_then(|(key, token)| Some(Self { key: key.to_owned(), token: token.parse().ok()? }));
        let fence = fence.filter(|fence| fence.token > 0);
        fence.ok_or("it must be KEY@TOKEN, as `quorate lock` gives it in QUORATE_LOCK_FENCE")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_or_zero_fencing_token_is_rejected() {
        assert_eq!("a%40b/1f@7".parse::<FencingToken>().map(|fence| fence.to_string()).as_deref(), Ok("a%40b/1f@7"));
        for text in ["", "@", "a/1f@", "@7", "a/1f@0", "a/1f@-1", "a/1f", "%@7"] {
            assert!(text.parse::<FencingToken>().is_err(), "{text}");
        }
    }
}
