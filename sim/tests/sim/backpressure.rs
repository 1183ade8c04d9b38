//! Backpressure delays writes only while the disk is busy.
use quorate_sim::plan::RunPlan;

/// Eight clients write more during each commit of the store than triggers the next one.
const PLAN: &str = r#"(
    seed: 1,
    nodes: 1,
    heal_ms: 3000,
    setup: (snapshot_every_entries: 1000, dirty_kib_max: 16, sync_us_max: 8000),
    workload: (
        clients: 8,
        keys: 40,
        bursts_ms: [1000],
        burst_ops: 15,
        pause_ms_max: 0,
        read_per_mille: 0,
        delete_per_mille: 0,
        padding_bytes: 8000,
        api: "mixed rest",
    ),
)"#;

#[test]
fn commit_that_is_due_during_another_starts_soon_after_it() {
    let (report, _) = sim::run::record(&RunPlan::parse(PLAN).expect("it is a plan"));
    assert_eq!(report.violation, None);
    let writes = report.history.iter().filter(|operation| operation.client != 0);
    let mut completed_ms = Vec::from_iter(writes.filter_map(|write| Some(write.complete_ns? / 1_000_000)));
    completed_ms.sort_unstable();
    let stall_ms = completed_ms.windows(2).map(|pair| pair[1] - pair[0]).max();
    assert!(stall_ms.is_some_and(|ms| ms < 500), "simulated times of the responses: {completed_ms:?}");
}
