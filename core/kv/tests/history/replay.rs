//! The response that is rebuilt from the history equals the one that `apply` returned.

use proptest::test_runner::RngSeed;
use quorate_kv::api::TxnResponse;
use quorate_kv::{DroppedResponse, replay_txn};

use super::*;

fn applied(fixture: &mut Fixture, txn: &TxnRequest) -> Option<(DroppedResponse, TxnResponse)> {
    let command = KvCommand::Txn(txn.clone());
    let context = fixture.context(V7_COMPACTION_PACE);
    let response = Kv.apply(&context, &command.encode(), &mut fixture.state);
    let KvResponse { revision, outcome } = KvResponse::decode_for(&command, &response).expect("a response");
    let Ok(KvOutcome::Txn(response)) = outcome else { return None };
    Some((DroppedResponse { revision, succeeded: response.succeeded, bytes_min: 0 }, response))
}

fn txn_of(ops: Vec<Request>) -> TxnRequest {
    TxnRequest { success: ops.into_iter().map(RequestOp::from).collect(), ..TxnRequest::default() }
}

fn put(key: &'static str) -> Request {
    Request::Put(PutRequest { key: key.into(), value: "value".into(), ..PutRequest::default() })
}

fn take_all() -> TxnRequest {
    txn_of(vec![Request::DeleteRange(DeleteRangeRequest { key: "a".into(), range_end: "z".into(), prev_kv: true })])
}

/// Whether a transaction can delete keys, or choose its branches by keys that it changes.
fn may_be_ambiguous(txn: &TxnRequest) -> bool {
    let mut requests = txn.success.iter().chain(&txn.failure).filter_map(|op| op.request.as_ref());
    requests.any(|request| matches!(request, Request::DeleteRange(_) | Request::Txn(_)))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(0), ..ProptestConfig::default() })]

    #[test]
    fn replay_equals_the_response_in_all_later_states(txns in vec(txns(), 0..40)) {
        let mut fixture = Fixture::default();
        for id in 1..4 {
            fixture.step(&Step::Execute(KvCommand::LeaseGrant { id, ttl_s: 100 }), V7_COMPACTION_PACE)?;
        }
        let mut responses = Vec::new();
        for txn in &txns {
            responses.extend(applied(&mut fixture, txn).map(|response| (txn, response)));
            // The newest transaction, and an older one.
            for (txn, (dropped, expected)) in responses.last().into_iter().chain(responses.get(responses.len() / 2)) {
                match replay_txn(&fixture.state, txn, *dropped, &mut |_| true) {
                    Ok(None) => prop_assert!(may_be_ambiguous(txn), "{:?}", txn),
                    found => prop_assert_eq!(found, Ok(Some(expected.clone())), "{:?}", txn),
                }
            }
        }
    }
}

#[test]
fn delete_is_told_from_a_later_one_that_found_nothing_by_its_size() {
    let mut fixture = Fixture::default();
    applied(&mut fixture, &txn_of(vec![put("a"), put("b")]));
    let (dropped, response) = applied(&mut fixture, &take_all()).expect("it is applied");
    let replay = |dropped| replay_txn(&fixture.state, &take_all(), dropped, &mut |_| true);
    assert_eq!(replay(dropped), Ok(None));
    assert_eq!(replay(DroppedResponse { bytes_min: 1, ..dropped }), Ok(Some(response)));
}

#[test]
fn replay_needs_memory_and_the_history() {
    let mut fixture = Fixture::default();
    applied(&mut fixture, &txn_of(vec![put("a"), put("b")]));
    let (dropped, _) = applied(&mut fixture, &take_all()).expect("it is applied");
    let dropped = DroppedResponse { bytes_min: 1, ..dropped };
    assert_eq!(replay_txn(&fixture.state, &take_all(), dropped, &mut |bytes| bytes < 200), Err(KvError::TooLarge));

    let compact = KvCommand::Compact { revision: dropped.revision.cast_signed() };
    let context = fixture.context(V7_COMPACTION_PACE);
    Kv.apply(&context, &compact.encode(), &mut fixture.state);
    assert_eq!(replay_txn(&fixture.state, &take_all(), dropped, &mut |_| true), Err(KvError::Compacted));
}

#[test]
fn reads_need_no_earlier_revision() {
    let mut fixture = Fixture::default();
    applied(&mut fixture, &txn_of(vec![put("a")]));
    let context = fixture.context(V7_COMPACTION_PACE);
    Kv.apply(&context, &KvCommand::Compact { revision: 2 }.encode(), &mut fixture.state);
    let mut txn = txn_of(vec![Request::Range(RangeRequest { key: "a".into(), ..RangeRequest::default() })]);
    txn.failure.push(put("b").into());
    let (dropped, response) = applied(&mut fixture, &txn).expect("it is applied");
    assert_eq!(replay_txn(&fixture.state, &txn, dropped, &mut |_| true), Ok(Some(response)));
}

#[test]
fn large_delete_is_replayed_at_every_stage_of_its_sweep() {
    let mut fixture = Fixture::default();
    for batch in 0..30 {
        let put = |key| PutRequest { key: format!("k{batch:02}{key:02}").into(), ..PutRequest::default() };
        applied(&mut fixture, &txn_of((0..100).map(put).map(Request::Put).collect()));
    }
    let (dropped, response) = applied(&mut fixture, &take_all()).expect("it is applied");
    let dropped = DroppedResponse { bytes_min: 1, ..dropped };
    applied(&mut fixture, &txn_of(vec![put("k1500")]));
    let mut steps = 0;
    loop {
        assert_eq!(replay_txn(&fixture.state, &take_all(), dropped, &mut |_| true), Ok(Some(response.clone())));
        let context = fixture.context(V7_COMPACTION_PACE);
        if Kv.next_deadline(&context, &fixture.state).is_none_or(|deadline| deadline > fixture.time) {
            break;
        }
        Kv.on_deadline(&context, &mut fixture.state);
        steps += 1;
        assert!(steps < 100, "the sweep does not end");
    }
    assert!(steps > 1, "{steps} steps");
}
