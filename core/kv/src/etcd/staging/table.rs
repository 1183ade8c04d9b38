//! An immutable sorted table in a spool, with a sparse index in memory.

use bytes::Bytes;

use super::scratch::{Scratch, Spool, SpoolReader};
use super::sorter::MergedRuns;
use crate::etcd::error::{EtcdResult, corrupt};
use crate::tuning::STAGING;

pub(super) struct SortedTable {
    spool: Spool,
    blocks: Vec<Block>,
}

struct Block {
    first_key: Box<[u8]>,
    offset: u64,
}

impl SortedTable {
    pub(super) fn write(mut pairs: MergedRuns, scratch: &Scratch) -> EtcdResult<Self> {
        let mut spool = Spool::new(scratch);
        let mut blocks = Vec::<Block>::new();
        let mut last = None;
        while let Some((key, value)) = pairs.next_pair()? {
            if last.replace(key.clone()).as_ref() == Some(&key) {
                return Err(corrupt("the source has a record twice"));
            }
            if blocks.last().is_none_or(|block| STAGING.block_bytes.is_reached_by(spool.len() - block.offset)) {
                blocks.push(Block { first_key: key[..].into(), offset: spool.len() });
            }
            spool.push(&key, &value)?;
        }
        Ok(Self { spool, blocks })
    }

    /// Calls `each` for the pairs from a key on, until it returns `false`.
    pub(super) fn scan(&self, from: &[u8], each: &mut dyn FnMut(Bytes, Bytes) -> bool) -> EtcdResult<()> {
        let first = self.blocks.partition_point(|block| *block.first_key <= *from).saturating_sub(1);
        for (index, block) in self.blocks.iter().enumerate().skip(first) {
            let end = self.blocks.get(index + 1).map_or(self.spool.len(), |next| next.offset);
            let mut reader = SpoolReader::new(block.offset, end);
            while let Some((key, value_len)) = reader.next_key(&self.spool)? {
                let value = reader.take(&self.spool, value_len)?;
                if *key >= *from && !each(key, value) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}
