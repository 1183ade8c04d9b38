//! The degradation matrix. Seeds of the preset `degradation` combine its rows, and vary their latencies.

use sim::replay::describe;
use sim::run::run;
use sim::workload::degradation::matrix;

#[test]
fn every_row_of_the_matrix_serves_or_reports_its_cause() {
    let mut failures = Vec::new();
    for plan in matrix() {
        let report = run(&plan, 0);
        if report.violation.is_some() {
            failures.push(describe(&report));
            continue;
        }
        let is_reached = |name| report.stats.reached.get(name).is_some_and(|count| *count > 0);
        let is_judged = ["slow quorums that served steadily", "conditions under which no write can commit"];
        assert!(is_judged.into_iter().any(is_reached), "{plan}");
        let loses_leader = plan.degradation.leader_loss.is_some();
        assert_eq!(is_reached("leaders lost under persistent conditions"), loses_leader, "{plan}");
    }
    assert!(failures.is_empty(), "{} rows fail:\n{}", failures.len(), failures.join("\n"));
}
