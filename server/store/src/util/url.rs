//! Addresses with an optional scheme that selects TLS.

use std::fmt;
use std::str::FromStr;

use super::address::{Address, AddressError};

/// An [`Address`], which may also begin with `https://`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Url {
    /// The host and the port.
    pub address: Address,
    /// `None` without a scheme.
    pub is_tls: Option<bool>,
}

impl Url {
    /// Whether the scheme is `https`.
    pub fn is_https(&self) -> bool {
        self.is_tls == Some(true)
    }
}

impl FromStr for Url {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        Ok(match text.trim().split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => {
                Self { address: format!("http://{rest}").parse()?, is_tls: Some(true) }
            }
            scheme => Self { address: text.parse()?, is_tls: scheme.map(|_| false) },
        })
    }
}

/// The form that members advertise: only TLS has a scheme.
impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_https() { "https://" } else { "" }, self.address)
    }
}

/// Adds `http://` to an advertised address without a scheme.
pub fn with_scheme(reported: &str) -> String {
    if reported.contains("://") { reported.to_owned() } else { format!("http://{reported}") }
}
