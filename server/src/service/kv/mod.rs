//! Keys.

pub(crate) mod history;
pub(crate) mod keys;
pub(crate) mod page_counts;
pub(crate) mod range;
pub(crate) mod scans;
pub(crate) mod txn;
