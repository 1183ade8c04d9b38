//! Parsers and formatters that the APIs share with the command line: addresses, lists, URL encoding, units.

pub mod address;
pub mod comma_list;
#[cfg(feature = "embedded")]
pub mod name;
pub mod percent;
pub(crate) mod prefix;
pub mod socket_url;
pub mod units;
pub mod url;
pub mod version;
