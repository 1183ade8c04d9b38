//! Table-driven tests of the health evaluation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate::{Member, MissingPeer, NodeId, NodeStatus};
use quorate_kv::{Alarm, LastBackup};

use super::HealthStatus::{AtRisk, Degraded, Down, Healthy};
use super::facts::{ArchiveReport, ClusterFacts, MemberFacts, OLDER_VERSION};
use super::response::{ScrubStatus, SyncStatus};
use super::{ClusterHealth, HealthStatus, evaluate};
use crate::service::{CertValidity, VolumeSpace};

const GIB: u64 = 1 << 30;

/// One word per member, starting with the leader n1. `v`: voter, `l`: learner, `o`/`n`: voter only in the old/new part
/// of a joint configuration. Suffixes: `x` unreachable, `u` not ready, `b` behind, `s` too slow, `d` diverged, `f`
/// nearly full, `F` full, `m` in memory, `a`/`A` older version, `w` data lost, a digit: a member it cannot reach,
/// `k`/`K` slow/very slow disk, `h` hung disk, `p` starved process, `i` reached only by others, `M` short of memory,
/// `c` corrupt WAL.
fn cluster(words: &str) -> ClusterFacts {
    let mut facts = ClusterFacts { node: "n1".to_owned(), has_leader: true, ..ClusterFacts::default() };
    let mut old = BTreeSet::new();
    let mut new = BTreeSet::new();
    for (word, number) in words.split(' ').zip(1..) {
        let id = NodeId(number);
        let has = |letter| word[1..].contains(letter);
        old.extend(word.starts_with(['v', 'o']).then_some(id));
        new.extend(word.starts_with(['v', 'n']).then_some(id));
        let record = Member { in_memory: has('m'), machine_version: u32::from(!has('a')), ..Member::default() };
        facts.membership.members.insert(id, record);
        facts.members.push(MemberFacts {
            id,
            name: format!("n{number}"),
            role: if number == 1 { NodeStatus::Leader } else { NodeStatus::Follower },
            api_addr: None,
            version: Some(if has('A') { OLDER_VERSION } else { "1" }.to_owned()),
            lag_entries: Some(if has('b') { 500 } else { 0 }),
            space: Some(VolumeSpace {
                free_bytes: if has('f') { GIB } else { 50 * GIB },
                total_bytes: 100 * GIB,
                data_bytes: GIB,
            }),
            certificates: Vec::new(),
            sync: Some(SyncStatus {
                latency_us: [('k', 500_000), ('K', 2_500_000)].into_iter().find(|it| has(it.0)).map_or(900, |it| it.1),
                waiting_us: if has('h') { 12_000_000 } else { 0 },
                stalled: has('h'),
            }),
            round_trips_us: BTreeMap::new(),
            pause: Duration::from_millis(if has('p') { 450 } else { 5 }),
            corruption: None,
            scrub: Some(ScrubStatus { log_corrupt: has('c'), ..ScrubStatus::default() }),
            archive: None,
            memory_shortage: has('M').then(|| "requests wait".to_owned()),
            is_indirect: has('i'),
            is_full: has('F'),
            is_too_slow: has('s'),
            is_behind: has('b'),
            has_diverged: has('d'),
            unreachable: (has('x') || has('w'))
                .then(|| if has('w') { "this is node 43fa" } else { "refused" }.to_owned()),
            unreachable_peers: word
                .chars()
                .filter_map(|other| other.to_digit(10))
                .map(|id| NodeId(id.into()))
                .collect(),
            unready: has('u').then(|| "it is stopping".to_owned()),
        });
    }
    facts.membership.configs = if old == new { vec![old] } else { vec![old, new] };
    facts.has_leader = facts.has_quorum(MemberFacts::is_reachable);
    facts
}

/// `+` for each member for which `is_safe` holds.
fn marks(health: &ClusterHealth, is_safe: impl Fn(&super::MemberHealth) -> bool) -> String {
    health.members.iter().map(|member| if is_safe(member) { '+' } else { '-' }).collect()
}

#[track_caller]
fn expect(facts: &ClusterFacts, verdict: HealthStatus, part: &str) -> ClusterHealth {
    let health = evaluate(facts);
    let says = match verdict {
        Healthy => {
            health.findings.iter().map(|finding| finding.reason.as_str()).chain([health.reason.as_str()]).collect()
        }
        _ => health.reason.clone(),
    };
    assert!(health.verdict == verdict && says.contains(part), "{part}: {health:#?}");
    assert_eq!(health.next_step.is_none(), verdict == Healthy);
    for finding in &health.findings {
        assert!(finding.next_step.contains('`'), "{finding:?} names no command");
        let is_advised = |flag| finding.next_step.contains(flag);
        assert!(
            !["--join", "--initial-cluster", "--store"].into_iter().any(is_advised),
            "a dialect rejects {finding:?}"
        );
    }
    health
}

#[test]
fn member_states_determine_health_status_and_safe_operations() {
    let table = [
        // members, status, tolerates, safe to stop, safe to lose, upgrade, part of the reason
        ("v", Healthy, 0, "-", "-", false, "no second copy"),
        ("vm", Healthy, 0, "-", "-", false, "only in the memory of n1"),
        ("vf", AtRisk, 0, "-", "-", false, "nearly full: 1.0 GiB of 100.0 GiB"),
        ("vF", Down, 0, "-", "-", false, "no space on the disk of n1"),
        ("v l", Healthy, 0, "-+", "-+", false, "Only n1 votes"),
        ("v lx", Degraded, 0, "-+", "-+", false, "n2 does not respond"),
        ("v v", AtRisk, 0, "--", "--", false, "two voters"),
        ("v vx", Down, 0, "--", "--", false, "reaches 1 of 2 voters"),
        ("v v l", AtRisk, 0, "--+", "--+", false, "two voters"),
        ("v v v", Healthy, 1, "+++", "+++", true, "any one of them may fail"),
        ("v v vx", AtRisk, 0, "--+", "--+", false, "n3 does not respond (refused). One more"),
        ("v vx vx", Down, 0, "---", "---", false, "and not n2 and n3"),
        ("v v vw", AtRisk, 0, "--+", "--+", false, "n3 has lost its data"),
        ("v vw vw", Down, 0, "---", "---", false, "the data of n2 and n3 is lost"),
        ("v vx vw", Down, 0, "---", "---", false, "and not n2 and n3"),
        ("v v vb", AtRisk, 0, "--+", "+++", false, "behind by 500"),
        ("v vb vx", AtRisk, 0, "---", "--+", false, "n2 is behind"),
        ("v v vs", AtRisk, 0, "--+", "+++", false, "cannot keep up"),
        ("v v vu", AtRisk, 0, "--+", "+++", false, "not ready: it is stopping"),
        ("v v vd", AtRisk, 0, "--+", "--+", false, "state of n3 differs"),
        ("v v vF", AtRisk, 0, "--+", "+++", false, "disk of n3 is full"),
        ("v vF vF", Down, 0, "---", "+++", false, "disk of n2 and n3"),
        ("v vF vx", Down, 0, "---", "--+", false, "disk of n2."),
        ("v v vc", Degraded, 1, "++-", "+++", false, "The WAL of n3 has a corrupt segment"),
        ("v v vk", Degraded, 1, "+++", "+++", true, "The disk of n3 is slow: a sync takes 500 ms."),
        ("vk vk vk", Degraded, 1, "+++", "+++", true, "disk of n1 is slow"),
        ("v v vK", AtRisk, 0, "--+", "+++", false, "disk of n3 is slow: a sync takes 2500 ms. One more"),
        ("v v vhu", AtRisk, 0, "--+", "--+", false, "The disk of n3 is stalled: a sync has taken 12 s."),
        ("vu vhu vhu", Down, 0, "---", "---", false, "No write can commit: the disk of n2 and n3 is stalled"),
        ("vu vhu vx", Down, 0, "---", "---", false, "the disk of n2 is stalled"),
        ("vhu vi vi vi vhu234", Down, 0, "-----", "+---+", false, "the disk of n1 and n5 is stalled"),
        ("vhu", Down, 0, "-", "-", false, "the disk of n1 is stalled"),
        ("vp v v", Healthy, 1, "+++", "+++", true, "n1 has had no CPU time for up to 450 ms"),
        ("vp vb v", AtRisk, 0, "-+-", "+++", false, "n2 is slow. The process of n1 has had no CPU time"),
        ("v2 vu1 v", AtRisk, 0, "-+-", "+++", false, "The link between n2 and the leader, n1, is broken"),
        ("v3 v vi", AtRisk, 0, "--+", "+++", false, "The link between n1 and n3 is broken"),
        ("v v vf", Degraded, 1, "+++", "+++", true, "n3 is nearly full"),
        ("v vf vf", AtRisk, 1, "+++", "+++", true, "n2 is nearly full"),
        ("v v3 v", AtRisk, 0, "-++", "+++", false, "n2 does not reach n3"),
        ("v3 v3 vx", AtRisk, 0, "--+", "--+", false, "n3 does not respond"),
        ("v v3 v2 v v", Degraded, 1, "+++++", "+++++", true, "n2 does not reach n3"),
        ("v v v lx", Degraded, 1, "++++", "++++", false, "n4 does not respond"),
        ("v v v lb", Degraded, 1, "++++", "++++", false, "n4 is behind"),
        ("v va vA", Healthy, 1, "+++", "+++", true, "older version runs on n2 and n3"),
        ("vm vm vm", Healthy, 1, "+++", "+++", true, "only in the memory of n1, n2 and n3"),
        ("v v v v", Healthy, 1, "++++", "++++", true, "any one of them"),
        ("v v vx vx", Down, 0, "----", "----", false, "2 of 4"),
        ("v v v v v", Healthy, 2, "+++++", "+++++", true, "any 2 of them"),
        ("v v v v vx", Degraded, 1, "+++++", "+++++", false, "n5 does not respond"),
        ("v v v v vd", AtRisk, 1, "+++++", "+++++", false, "differs"),
        ("v v v vx vx", AtRisk, 0, "---++", "---++", false, "n4 does not respond"),
        ("v v vx vx vx", Down, 0, "-----", "-----", false, "2 of 5"),
        ("v v o n", Degraded, 1, "++++", "++++", false, "change of the voters"),
        ("v v ox n", AtRisk, 0, "--++", "--++", false, "n3 does not respond"),
        ("v o o nx nx", Down, 0, "-----", "-----", false, "3 of 5 voters, and not n4 and n5. The voters are changing"),
    ];
    for (members, verdict, tolerates, stopped, lost, upgrade, part) in table {
        let health = expect(&cluster(members), verdict, part);
        let may_stop = marks(&health, |it| it.if_stopped.safe);
        let may_lose = marks(&health, |it| it.if_lost.safe);
        let found = (health.tolerates, may_stop.as_str(), may_lose.as_str(), health.upgrade.safe);
        assert_eq!(found, (tolerates, stopped, lost, upgrade), "{members}: {health:#?}");
        let needs_force = |member: &super::MemberHealth| member.if_lost.text.contains("forced");
        assert!(!health.members.iter().any(|member| member.if_lost.safe && needs_force(member)), "{members}");
    }
}

#[test]
fn quota_alarms_and_leadership_affect_health_status() {
    let three = || cluster("v v v");
    let used = |used_bytes, quota_bytes| ClusterFacts { used_bytes, quota_bytes, ..three() };
    let alarm = |kind| ClusterFacts { alarms: vec![Alarm { member: 0xa1, kind }], ..three() };
    let missing = MissingPeer { name: "n4".to_owned(), peer_addrs: Vec::new(), why: "refused".to_owned() };
    let elsewhere = || vec![MissingPeer { why: "it is in cluster 886e".to_owned(), ..missing.clone() }];
    for (facts, verdict, part) in [
        (ClusterFacts { missing: elsewhere(), ..three() }, AtRisk, "n4, a configured peer of n1, is in another"),
        (ClusterFacts { missing: elsewhere(), ..cluster("v v") }, AtRisk, "n4, a configured peer of n1, is in another"),
        (ClusterFacts { missing: elsewhere(), ..cluster("v vx") }, Down, "n4, a configured peer of n1, is in another"),
        (used(None, 100), Healthy, ""),
        (used(Some(u64::MAX), 0), Healthy, ""),
        (used(Some(79), 100), Healthy, ""),
        (used(Some(80), 100), Degraded, "80 %"),
        (used(Some(99), 100), AtRisk, "99 %"),
        (used(Some(u64::MAX), u64::MAX), Down, "100 %"),
        (alarm(Alarm::NO_SPACE), Down, "NOSPACE was raised manually for member a1"),
        (alarm(Alarm::CORRUPT), Down, "reads and writes"),
        (ClusterFacts { has_leader: false, ..three() }, Down, "follows no leader"),
        // n1 is partitioned from most others, and n2 is not.
        (ClusterFacts { has_leader: true, ..cluster("vb v vx vx vx") }, AtRisk, "n1 is behind"),
        (
            ClusterFacts { not_member: Some("it waits".to_owned()), ..ClusterFacts::default() },
            Down,
            "not a member of a cluster: it waits",
        ),
        (ClusterFacts { missing: vec![missing], ..three() }, Healthy, "peer of n1, is not a member"),
        (three(), Healthy, "No backup"),
        (cluster("v vM v"), Healthy, "At n2, requests wait."),
    ] {
        expect(&facts, verdict, part);
    }
}

#[test]
fn next_step_never_suggests_restarting_a_node_that_lost_its_data() {
    for (members, step) in
        [("v vw vw", "The majority is lost"), ("v vx vw", "Start n2 again."), ("v v vw", "remove n3")]
    {
        let findings = evaluate(&cluster(members)).findings;
        assert!(findings[0].next_step.contains(step), "{findings:#?}");
        assert!(!findings.iter().any(|finding| finding.next_step.contains("n3 again")), "{findings:#?}");
    }
}

#[test]
fn a_backup_has_an_age_that_is_never_negative() {
    for (now_s, age) in [(Some(1_800_000_090), Some(90)), (Some(5), Some(0)), (None, None)] {
        let last_backup = Some(LastBackup { time_s: 1_800_000_000, revision: 7, node: "n2".to_owned() });
        let health = evaluate(&ClusterFacts { last_backup, now_s, ..cluster("v v v") });
        let shown = health.last_backup.expect("there is one");
        assert_eq!((shown.time.as_str(), shown.age_seconds), ("2027-01-15T08:00:00Z", age));
        assert!(health.findings.is_empty());
    }
}

/// A cluster whose members all archive, every 10 s, as root sees it.
fn archiving(words: &str) -> ClusterFacts {
    let mut facts = ClusterFacts { is_for_root: true, ..cluster(words) };
    for member in &mut facts.members {
        let url = "s3://hidden/a".to_owned();
        let recipients = ["old".to_owned()].into();
        member.archive = Some(ArchiveReport { url, recipients, interval_ms: 10_000, ..Default::default() });
    }
    facts
}

/// The facts after a change to the archive report of the member with this number.
fn with_archive(mut facts: ClusterFacts, number: usize, change: impl FnOnce(&mut ArchiveReport)) -> ClusterFacts {
    change(facts.members[number - 1].archive.as_mut().expect("it archives"));
    facts
}

fn without_archive(mut facts: ClusterFacts, number: usize) -> ClusterFacts {
    facts.members[number - 1].archive = None;
    facts
}

#[test]
fn problems_of_the_archive_degrade_health_but_leave_operations_safe() {
    let three = || archiving("v v v");
    let lagging = |number, lag_ms| with_archive(three(), number, |it| it.lag_ms = lag_ms);
    let failing = |facts| with_archive(facts, 1, |it| it.error = Some("cannot archive the log: hidden".to_owned()));
    let first_base = |facts| with_archive(facts, 1, |it| it.is_uploading_first_base = true);
    let with_url = |url: &str| with_archive(three(), 3, |it| it.url = url.to_owned());
    for (facts, verdict, part) in [
        (lagging(1, 70_000), Healthy, "All 3"),
        (lagging(1, 71_000), Degraded, "lacks the writes of the last 71 s"),
        // The leader has restarted, and a follower remembers the older writes.
        (lagging(2, 600_000), Degraded, "last 10 min"),
        (with_archive(lagging(1, 600_000), 1, |it| it.interval_ms = 3_600_000), Healthy, "All 3"),
        (failing(three()), Healthy, "The leader, n1, cannot archive the log: hidden."),
        (failing(lagging(1, 600_000)), Degraded, "10 min. The leader, n1, cannot archive the log: hidden."),
        (first_base(lagging(1, 600_000)), Healthy, "until n1 has uploaded the first base"),
        (first_base(failing(lagging(1, 600_000))), Degraded, "cannot archive the log"),
        (with_archive(three(), 2, |it| it.gaps = 1), Healthy, "n2 has left a gap"),
        (without_archive(three(), 3), Degraded, "not configured on n3. Nothing is archived while"),
        (without_archive(archiving("v v vA"), 3), Degraded, "not configured on n3"),
        (without_archive(lagging(2, 600_000), 1), Degraded, "Nothing is archived, because n1 leads"),
        (with_url("s3://hidden/b"), Degraded, "n1 archives to s3://hidden/a, but n3 to s3://hidden/b."),
        (with_url("s3://hidden/a/?region=b"), Healthy, "All 3"),
        (with_archive(three(), 2, |it| it.recipients.clear()), Degraded, "Only one of n1 and n2 encrypts"),
        (with_archive(three(), 2, |it| it.recipients = ["new".to_owned()].into()), Degraded, "to different keys"),
    ] {
        let health = expect(&facts, verdict, part);
        assert_eq!((marks(&health, |it| it.if_stopped.safe).as_str(), health.upgrade.safe), ("+++", true), "{part}");
        let for_others = evaluate(&ClusterFacts { is_for_root: false, ..facts });
        assert_eq!(for_others.verdict, verdict, "{part}");
        assert!(!format!("{for_others:?}").contains("hidden"), "{for_others:#?}");
    }
}

#[test]
fn the_lag_of_the_archive_comes_from_the_members_that_hear_the_leader() {
    for (members, lag_seconds) in [("v v v", Some(600)), ("v v vb", Some(2)), ("v v v1", Some(2)), ("vu vx vx", None)] {
        let facts = with_archive(archiving(members), 1, |it| it.lag_ms = 1_200);
        let facts = with_archive(facts, 3, |it| it.lag_ms = 600_000);
        assert_eq!(evaluate(&facts).archive.map(|it| it.lag_seconds), Some(lag_seconds), "{members}");
    }
}

#[test]
fn an_archive_counts_as_a_backup_and_a_silent_member_is_not_blamed() {
    assert!(evaluate(&archiving("v v v")).findings.is_empty());
    assert!(evaluate(&archiving("v")).members[0].if_lost.text.contains("not archived"));
    let mut facts = without_archive(archiving("v v vx"), 3);
    facts.members[2].version = None;
    assert_eq!(evaluate(&facts).findings.len(), 1);
}

#[test]
fn reports_do_not_mention_an_archive_that_is_not_configured() {
    let health = serde_json::to_string(&evaluate(&cluster("v v v"))).expect("it is JSON");
    let member = serde_json::to_string(&super::gather::MemberReport::default()).expect("it is JSON");
    assert!(!health.contains("archive") && !member.contains("archive"), "{health} {member}");
}

#[test]
fn a_large_disk_with_little_data_is_not_nearly_full() {
    for (free, total, data, is) in [(5, 1000, 1, false), (1, 1000, 0, true), (50, 1000, 60, true), (1, 8, 7, false)] {
        let space = Some(VolumeSpace { free_bytes: free * GIB, total_bytes: total * GIB, data_bytes: data * GIB });
        assert_eq!(MemberFacts { space, ..cluster("v").members.remove(0) }.is_nearly_full(), is, "{space:?}");
    }
}

#[test]
fn expiring_certificate_is_reported_in_advance() {
    const DAY: u64 = 86_400;
    for (life, left, problem, verdict, part) in [
        (365 * DAY, 15 * DAY, None, Healthy, "All 3"),
        (365 * DAY, 13 * DAY, None, Degraded, "The certificate that n2 presents to peers expires in 13 days"),
        (365 * DAY, 2 * DAY, None, AtRisk, "expires in 2 days"),
        (365 * DAY, 0, Some("it has expired"), AtRisk, "expired on 1971-01-01"),
        (DAY, DAY / 3, None, Healthy, "All 3"),
        (DAY, DAY / 6, None, Degraded, "expires in 4 h"),
        (365 * DAY, 99 * DAY, Some("the key does not match"), Degraded, "the key does not match"),
    ] {
        let mut facts = ClusterFacts { now_s: Some(life - left), ..cluster("v v v") };
        let problem = problem.map(str::to_owned);
        facts.members[1].certificates.push(CertValidity {
            kind: "peer".to_owned(),
            subject: "CN=n2".to_owned(),
            from_s: 0,
            until_s: life,
            problem,
        });
        let shown = expect(&facts, verdict, part).certificates;
        assert_eq!((shown.len(), shown[0].node.as_str(), shown[0].seconds_left), (1, "n2", left));
    }
}

#[test]
fn a_leader_that_is_no_member_is_a_change_in_progress() {
    let mut facts = cluster("v v v");
    facts.members[0].role = NodeStatus::Follower;
    assert_eq!(expect(&facts, Degraded, "A change of the voters").leader, None);
}
