//! The key-value operations: puts, deletes, ranges, transactions, and compaction of the MVCC history.
//!
//! Writes go through [`Service::execute`](super::Service::execute). Reads of unknown size go through [`scans`], which
//! bounds their time and memory.

mod history;
mod keys;
mod page_counts;
mod range;
mod scans;
mod txn;

pub(crate) use self::history::HistoryStatus;
pub(super) use self::page_counts::PageCounts;
pub(crate) use self::range::RangeOutput;
pub(super) use self::scans::{ScanLimits, ScanView};
