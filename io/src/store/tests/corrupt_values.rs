//! The order in which corrupt values are repaired and forgotten.

use std::path::Path;
use std::sync::Arc;

use futures_util::FutureExt;
use quorate_core::state_keys::stored;
use quorate_core::store_index::{Extent, FileId};

use crate::platform::DynDisk;
use crate::store::StoreError;
use crate::store::corrupt_values::CorruptValues;
use crate::store::tail_origin::TailOrigin;
use crate::store::values::{ValueFile, ValuePointer};
use crate::tokio::RealDisk;
use crate::tuning::storage::REPAIR;

#[test]
fn values_for_which_requests_wait_are_repaired_first_and_in_order() {
    let dir = tempfile::TempDir::new().unwrap();
    let id = FileId::first_of(1);
    std::fs::write(dir.path().join(id.name()), []).unwrap();
    let file = Arc::new(ValueFile::open(&DynDisk::new(RealDisk), dir.path(), id).unwrap());
    let values = CorruptValues::default();
    let report = |offset| {
        let pointer = ValuePointer { file: file.clone(), extent: Extent { file: id, offset, len: 1, crc: 0 } };
        let cause = StoreError::corrupt(Path::new("values"), "it is too short");
        match values.report(&pointer, &TailOrigin::new(&stored(b"key"), b""), cause) {
            StoreError::CorruptValue(value) => value,
            other => panic!("{other}"),
        }
    };
    for offset in [1, 2] {
        assert_eq!(values.wait_for_repair(&report(offset)).now_or_never(), None);
    }
    // A rewrite meets more values than the node remembers.
    for offset in 0..REPAIR.values_max.get() {
        report(10 + offset as u32);
    }
    let next = || values.begin_attempt().unwrap().value.extent.offset;
    assert_eq!([next(), next()], [1, 2]);
}
