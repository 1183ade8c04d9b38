//! Parsers and formatters that the CLI, the configuration and the APIs share: addresses, lists, URL encoding, units.

pub(crate) mod address;
pub(crate) mod comma_list;
pub(crate) mod percent;
pub(crate) mod socket_url;
pub(crate) mod terminal;
pub(crate) mod units;
pub(crate) mod url;
