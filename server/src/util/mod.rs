//! Small parsers and formatters.

pub(crate) mod address;
pub(crate) mod comma_list;
pub(crate) mod percent;
pub(crate) mod terminal;
pub(crate) mod units;
pub(crate) mod url;
