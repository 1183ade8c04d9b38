//! Corruption of single values. A cluster must survive it on all nodes at once, as long as each value has a good copy.

use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;
use std::path::{Path, PathBuf};

use quorate::inside::store::StoreView;
use quorate_core::StateRef;
use quorate_core::store_index::Extent;
use quorate_core::wire::value_copy::Fingerprint;

use super::{DATA_DIR, FaultModel};
use crate::platform::{Corruption, Drive, FileClass, meter};

impl FaultModel {
    /// Flips a bit of a value that `view` has in a value file. The checksum of a value selects the one node on which it
    /// may rot, so all its other copies stay intact.
    ///
    /// # Errors
    /// Why nothing was corrupted.
    pub(crate) fn corrupt_value(
        &self,
        drives: &[Drive],
        node: u32,
        view: &StoreView,
        pick: u64,
    ) -> Result<(), &'static str> {
        if !self.is_cluster_bootstrapped(drives) {
            return Err("the cluster is not bootstrapped yet");
        }
        if self.initial_members == 1 {
            return Err("no other node has a copy");
        }
        if !self.has_only_corrupt_values(drives) {
            return Err("another fault may have destroyed the other copies");
        }
        let mut extents = extents_of(view);
        extents.retain(|extent| extent.crc % self.initial_members == node - 1);
        if extents.is_empty() {
            return Err("no value is eligible for corruption");
        }
        let extent = extents[(pick % extents.len() as u64) as usize];
        let offset = u64::from(extent.offset) + (pick >> 32) % u64::from(extent.len);
        // Otherwise the page cache keeps the good bytes, and only a read that bypasses it meets the corruption.
        let is_in_cache = pick >> 16 & 3 != 0;
        let drive = &drives[node as usize - 1];
        if drive.corrupt(&path_of(extent), offset, Corruption::Flip(pick as u32), is_in_cache).is_empty() {
            return Err("nothing changed");
        }
        let mut ledger = self.lock();
        ledger.count("values corrupted");
        let machine = ledger.machine(node);
        machine.has_corrupt_store = true;
        machine.has_only_corrupt_values = true;
        Ok(())
    }

    /// Describes a durable value of `view` that is corrupt on the medium, if only values of this node were corrupted.
    /// Uncommitted rows may still refer to a file that a rewrite has replaced, but no restart reads that file.
    pub(crate) fn corrupt_value_in(&self, node: u32, drive: &Drive, view: &StoreView) -> Option<String> {
        if self.has_intact_store(node) || !self.lock().machine(node).has_only_corrupt_values {
            return None;
        }
        let files = BTreeMap::from_iter(drive.durable_of(FileClass::Store));
        let is_corrupt = |extent: &Extent| {
            let range = extent.offset as usize..extent.offset as usize + extent.len as usize;
            let wanted = Fingerprint { tail_len: extent.len, tail_crc: extent.crc, ..Fingerprint::default() };
            files.get(&path_of(*extent)).and_then(|file| file.get(range)).is_some_and(|tail| !wanted.is_tail(tail))
        };
        let extent = meter::unmetered(|| view.durable_extents()).into_iter().find(is_corrupt)?;
        Some(format!("the value at offset {} of {}", extent.offset, extent.file.name()))
    }

    /// Whether all initial members are voters, and no machine has lasting damage other than that of single values.
    fn has_only_corrupt_values(&self, drives: &[Drive]) -> bool {
        let mut faulty = self.faulty_with(drives, 0);
        faulty.remove(&0);
        let is_damaged = |node: &u32| {
            let mut ledger = self.lock();
            let machine = ledger.machine(*node);
            !machine.has_only_corrupt_values || machine.may_be_excluded()
        };
        !faulty.iter().any(is_damaged)
            && !self.identities.is_leaving()
            && (1..=self.initial_members).all(|node| self.identities.is_voter(node) && !self.is_wiped(node))
    }
}

/// The locations of the values that `view` has in value files.
fn extents_of(view: &StoreView) -> Vec<Extent> {
    let mut extents = Vec::new();
    meter::unmetered(|| {
        view.range_values(Unbounded, Unbounded, &mut |_, value| {
            extents.extend(value.parts().1.and_then(|tail| tail.extent()));
            true
        });
    });
    extents
}

fn path_of(extent: Extent) -> PathBuf {
    Path::new(DATA_DIR).join("store").join(extent.file.name())
}
