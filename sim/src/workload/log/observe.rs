//! What the state machine under test reports about its state.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::log::Observed;

pub(super) fn observe(state: &BTreeMap<Bytes, Bytes>, is_tick: bool) -> Observed {
    Observed {
        revision: quorate_kv::revision(state).cast_signed(),
        compacted: quorate_kv::compacted(state).cast_signed(),
        leases: if is_tick { quorate_kv::leases(state) } else { Vec::new() },
    }
}
