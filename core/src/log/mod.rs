//! The write-ahead log (WAL) that stores the Raft log, without its I/O: batches ([`mod@format`]), their records
//! ([`record`]), group commit and the order of writes and syncs ([`writer`]), crash recovery ([`recovery`]), the
//! record of how far it had got ([`mark`]), and the verification of a live log ([`scrub`]).
//!
//! All records (entries, votes, committed, truncate, purge) form one ordered stream in segment files. They are written
//! in *flush batches*; batch N+1 is written only after batch N is durable. So after a crash at most the last batch is
//! incomplete, and that one was never acknowledged.
//!
//! # A segment
//!
//! ```text
//! offset 0        4096                                    end of what was written            preallocated end
//! +---------------+--------+--------+--------------+------+----------------------------------+
//! | header, zeros | base   | seal   | data         | seal | zeros (or a torn batch)          |
//! +---------------+--------+--------+--------------+------+----------------------------------+
//!                 every batch starts at a multiple of 4096 and is padded with zeros to the next
//! ```
//!
//! A segment is preallocated, its header is written, and the file and then the directory are synced before the first
//! batch. An obsolete segment may be recycled: it is cleared, gets its header, is synced, and only then is renamed. A
//! synced block with non-zero content is never changed. Occasionally a batch is written together with zeros for the
//! following batches, which makes their syncs cheaper. An idle log rewrites one block of those zeros to probe its disk.
//!
//! # Segment header (little endian)
//!
//! ```text
//!  0        8         12          16         32        40         48      52
//! +--------+---------+-----------+----------+---------+----------+-------+
//! | magic  | version | block len | log uuid | node id | segment  | crc   |
//! | QRSEG1 | u32     | u32       | u128     | u64     | u64      | u32   |
//! +--------+---------+-----------+----------+---------+----------+-------+
//! ```
//!
//! # Batch header (64 bytes, little endian), then the body, then zeros
//!
//! ```text
//!  0       4         6      7     8          24        32       40         48         52         56         60     64
//! +-------+---------+------+-----+----------+---------+--------+----------+----------+----------+----------+------+
//! | magic | version | kind | 0   | log uuid | segment | offset | sequence | prev crc | body len | body crc | crc  |
//! | QRBT  | u16     | u8   | u8  | u128     | u64     | u64    | u64      | u32      | u32      | u32      | u32  |
//! +-------+---------+------+-----+----------+---------+--------+----------+----------+----------+----------+------+
//! ```
//!
//! `prev crc` is the header CRC of the previous batch, across segments, so batches form a chain. The log uuid is random
//! and never shown to a client, so no command can contain bytes that pass for a batch of this log.
//!
//! Kinds: **base** is the first batch of every segment. It repeats the state from older segments (boot epoch, vote,
//! committed, purged, last log id) and the end of the previous segment, so that old segments can be deleted without
//! losing the vote. **data** holds records. **seal** is empty. It is written and synced separately: soon after the log
//! goes idle, after every base, and before a new vote counts as saved. A sealed batch has a valid successor, so
//! its corruption cannot be mistaken for a torn tail.

pub mod format;
pub mod mark;
pub mod purge;
pub mod record;
pub mod recovery;
pub mod scrub;
pub mod writer;

pub use recovery::{LogCorruption, Recovered, recover};
pub use writer::{Flush, LogWriter, WriteStep};

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::log::*;
