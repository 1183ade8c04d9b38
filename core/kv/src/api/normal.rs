//! What etcd makes of numbers that mean nothing. A request is put into a form that says the same before it is proposed, so every version of the
//! machine answers it as etcd does.

use super::{Compare, CompareResult, CompareTarget, Operand, RangeRequest, Request, TxnRequest};

impl RangeRequest {
    /// No key is below a negative upper bound.
    pub fn normalize(&mut self) {
        if self.max_mod_revision < 0 || self.max_create_revision < 0 {
            self.min_mod_revision = i64::MAX;
        }
    }
}

impl TxnRequest {
    /// As [`RangeRequest::normalize`]. Also, an unknown target is equal to everything, and an unknown result holds if there is something to compare.
    pub fn normalize(&mut self) {
        self.compare.iter_mut().for_each(normalize);
        for op in self.success.iter_mut().chain(&mut self.failure) {
            match &mut op.request {
                Some(Request::Range(range)) => range.normalize(),
                Some(Request::Txn(txn)) => txn.normalize(),
                _ => {}
            }
        }
    }
}

fn normalize(compare: &mut Compare) {
    let (always, if_there, never) = (-1, 0, i64::MAX);
    let version_above = match (CompareTarget::try_from(compare.target), CompareResult::try_from(compare.result)) {
        (Ok(_), Ok(_)) => return,
        (Ok(CompareTarget::Value), Err(_)) => if_there,
        (_, Err(_) | Ok(CompareResult::Equal)) => always,
        (Err(_), Ok(_)) => never,
    };
    compare.set_target(CompareTarget::Version);
    compare.set_result(CompareResult::Greater);
    compare.operand = Some(Operand::Version(version_above));
}
