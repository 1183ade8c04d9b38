//! Tests of the archive's formats and decisions. `fuzz/src/archive.rs` checks plans against random listings.

use std::assert_matches;
use std::time::Duration;

use super::*;
use crate::{ClusterId, Digest};

const FIRST: TimelineId = TimelineId { restores: 0, cluster: ClusterId(0xa), branch: 0 };
const RESTORED: TimelineId = TimelineId { restores: 1, cluster: ClusterId(0xb), branch: 0 };
const DAY_S: u64 = 24 * 60 * 60;

fn at(seconds: u64) -> Timestamp {
    Timestamp::from_unix_millis(seconds * 1_000)
}

/// Each entry makes ten revisions, and takes a second.
fn point(index: u64) -> Point {
    Point { index, revision: 10 * index, time: at(index) }
}

fn base(index: u64) -> Stored<BaseName> {
    Stored { name: BaseName { point: point(index), cluster_time_s: index, version: 8 }, bytes: 1_000 }
}

fn log(first: u64, last: u64) -> Stored<LogName> {
    Stored { name: LogName { last: point(last), first, checksum: 7 }, bytes: 100 }
}

fn add(catalog: &mut Catalog, id: TimelineId, bases: &[u64], logs: &[(u64, u64)]) {
    let bases = bases.iter().map(|index| ObjectName::Base(id, base(*index).name));
    for name in bases.chain(logs.iter().map(|(first, last)| ObjectName::Log(id, log(*first, *last).name))) {
        catalog.add(&name.to_string(), 1);
    }
}

fn timeline(bases: &[u64], logs: &[(u64, u64)]) -> Timeline {
    let mut catalog = Catalog::default();
    add(&mut catalog, FIRST, bases, logs);
    catalog.timelines().next().expect("it has objects").clone()
}

/// The index of the base, and the last index of each part of the log.
fn planned(timeline: &Timeline, target: Target) -> Result<(u64, Vec<u64>), PlanError> {
    let plan = timeline.plan(target)?;
    Ok((plan.base.name.point.index, plan.logs.iter().map(|log| log.name.last.index).collect()))
}

fn head(bases: &[u64], logs: &[(u64, u64)]) -> Head {
    let mut head = Head::default();
    for index in bases {
        head.add_base(base(*index));
    }
    for (first, last) in logs {
        head.add_log(log(*first, *last));
    }
    head
}

fn mark(index: u64, since_s: u64) -> Mark {
    Mark { point: point(index), since: at(since_s), digest: Digest::from_number(index + 2) }
}

/// The state at a time, by the marks of these objects after the base 1.
fn search(seconds: u64, objects: &[&[Mark]]) -> Result<Point, PlanError> {
    let mut search = TimeSearch::new(at(seconds), point(1));
    for marks in objects {
        search.add_marks(marks);
        if search.is_finished() {
            break;
        }
    }
    search.result()
}

fn decode(name: ObjectName, bytes: &[u8]) -> Result<Vec<ObjectPart>, ObjectError> {
    let mut decoder = ObjectDecoder::new(name);
    let mut parts = Vec::new();
    for piece in bytes.chunks(7) {
        decoder.push(piece);
        while let Some(part) = decoder.next_part()? {
            parts.push(part);
        }
    }
    decoder.finish().map(|()| parts)
}

#[test]
fn times_need_a_zone() {
    let expected = Ok(Timestamp::from_unix_millis(1_798_795_800_000));
    for text in ["2027-01-01 09:30:00Z", "2027-01-01T09:30:00.000Z", "2027-01-01 09:30:00 UTC"] {
        assert_eq!(text.parse(), expected, "{text}");
    }
    for text in ["2027-01-01 10:30:00+01:00", "2027-01-01T04:00:00-05:30", "2027-01-01 10:30:00 +0100"] {
        assert_eq!(text.parse(), expected, "{text}");
    }
    for text in ["", "Z", "2027-01-01", "2027-01-01 09:30:00", "2027-02-30 09:30:00Z", "2027-01-01 09:30:00+1", "é+éé"]
    {
        assert!(text.parse::<Timestamp>().is_err(), "{text}");
    }
}

#[test]
fn names_of_the_log_sort_by_their_last_entry() {
    let name = |first, last| ObjectName::Log(FIRST, log(first, last).name).to_string();
    let sorted = [name(5, 9), name(1, 10), name(3, 10), FIRST.log_after(10), name(1, 11), FIRST.after_all()];
    assert!(sorted.is_sorted(), "{sorted:?}");
    assert!(FIRST.after_all() < TimelineId { branch: 1, ..FIRST }.base_prefix());
    assert_eq!(ObjectName::parse(&name(10, 9)), None);
    assert_eq!(ObjectName::parse(&(name(1, 9) + ".bak")), None);
}

#[test]
fn every_truncation_flip_and_renaming_of_an_object_is_detected() {
    let name = ObjectName::Log(FIRST, log(1, 5).name);
    let marks = vec![mark(2, 1), mark(5, 4)];
    let (mut encoder, start) = ObjectEncoder::start(name, &marks);
    let compressible = encoder.block(&[7; 500]);
    let short = encoder.block(b"abc");
    let end = encoder.finish();
    assert!(compressible.len() < 50);
    let bytes = [&start[..], &compressible, &short, &end].concat();
    let data = |bytes: &[u8]| ObjectPart::Data(bytes.to_vec().into());
    assert_eq!(decode(name, &bytes), Ok(vec![ObjectPart::Header(Header { marks }), data(&[7; 500]), data(b"abc")]));

    for position in 0..bytes.len() {
        assert_eq!(decode(name, &bytes[..position]), Err(ObjectError::Truncated));
        let mut flipped = bytes.clone();
        flipped[position] ^= 1;
        assert!(decode(name, &flipped).is_err(), "byte {position}");
    }
    assert!(decode(name, &[&start[..], &short, &compressible, &end].concat()).is_err(), "reordered blocks");
    assert!(decode(name, &[&start[..], &compressible, &end].concat()).is_err(), "a lost block");
    assert!(decode(name, &[&bytes[..], &[0]].concat()).is_err());
    assert_eq!(decode(ObjectName::Log(RESTORED, log(1, 5).name), &bytes), Err(ObjectError::Renamed(name.to_string())));
    let newer = [&bytes[..4], &[2], &bytes[5..]].concat();
    assert!(decode(name, &newer).unwrap_err().to_string().contains("format 2, this binary supports 1"));
}

#[test]
fn a_plan_starts_at_the_newest_base_before_its_target() {
    // Two leaders have uploaded entries 15 to 20.
    let timeline = timeline(&[3, 25], &[(1, 10), (15, 20), (11, 30), (31, 40)]);
    assert_eq!(timeline.windows(), [Window { start: point(3), end: point(40) }]);
    for (target, base, logs) in [
        (Target::Newest, 25, &[30, 40][..]),
        (Target::Revision(30), 3, &[]),
        (Target::Revision(100), 3, &[10]),
        (Target::Revision(101), 3, &[10, 30]),
        (Target::Revision(250), 3, &[10, 30]),
        (Target::Revision(251), 25, &[30]),
        (Target::Time(at(10)), 3, &[10, 30, 40]),
        (Target::Time(at(25)), 25, &[30, 40]),
        (Target::Time(at(40)), 25, &[30, 40]),
    ] {
        assert_eq!(planned(&timeline, target), Ok((base, logs.to_vec())), "{target}");
    }
    for (index, objects) in [(3, 0), (4, 1), (10, 1), (11, 2), (40, 3)] {
        let mut plan = timeline.plan(Target::Time(at(10))).expect("the window has that time");
        plan.end_at(index);
        assert_eq!(plan.logs.len(), objects, "{index}");
    }
}

#[test]
fn a_late_base_of_an_old_state_does_not_hide_earlier_times() {
    let mut timeline = timeline(&[3, 25], &[(1, 30), (31, 40)]);
    timeline.bases[0].name.point.time = at(35);
    assert_eq!(timeline.windows()[0].start, Point { time: at(25), ..point(3) });
    assert_eq!(planned(&timeline, Target::Time(at(28))), Ok((25, vec![30, 40])));
    assert_matches!(planned(&timeline, Target::Time(at(24))), Err(PlanError::TooOld { .. }));
}

#[test]
fn a_late_log_before_a_gap_does_not_hide_the_next_window() {
    let mut timeline = timeline(&[3, 25], &[(1, 10), (26, 40)]);
    timeline.logs[0].name.last.time = at(35);
    assert_eq!(planned(&timeline, Target::Time(at(28))), Ok((25, vec![40])));
}

#[test]
fn a_plan_never_stops_before_its_target() {
    let timeline = timeline(&[3, 25], &[(1, 10), (21, 30), (36, 40)]);
    let gap = |after, last| Err(PlanError::Missing(Gap { timeline: FIRST, after: point(after), last }));
    assert_eq!(planned(&timeline, Target::Newest), gap(30, 35));
    assert_eq!(planned(&timeline, Target::Revision(301)), gap(30, 35));
    assert_eq!(planned(&timeline, Target::Revision(249)), gap(10, 20));
    assert_eq!(planned(&timeline, Target::Time(at(11))), gap(10, 20));
    assert_matches!(planned(&timeline, Target::Revision(29)), Err(PlanError::TooOld { .. }));

    let mut whole = self::timeline(&[3], &[(1, 10)]);
    assert_matches!(planned(&whole, Target::Time(at(11))), Err(PlanError::TooNew { .. }));
    whole.unknown_object = Some("renamed".to_owned());
    assert_eq!(planned(&whole, Target::Newest), Err(PlanError::UnknownObject("renamed".to_owned())));
    assert_eq!(planned(&whole, Target::Revision(100)), Ok((3, vec![10])));
    assert_eq!(planned(&self::timeline(&[], &[(1, 10)]), Target::Newest), Err(PlanError::NoBase(FIRST)));
}

#[test]
fn a_time_is_restored_only_if_the_marks_tell_what_preceded_it() {
    // The cluster was idle until second 50. The node that recorded the last mark was down from second 60 on.
    let marks = [mark(2, 1), mark(50, 50), mark(90, 60)];
    let index_at = |seconds| search(seconds, &[&marks]).map(|point| point.index);
    assert_eq!([1, 2, 49, 50, 61, 90].map(index_at), [1, 2, 2, 50, 50, 90].map(Ok));
    assert_eq!(index_at(62), Err(PlanError::UnknownTime { time: at(62), before: point(50), after: point(90) }));

    let restart = Mark { point: Point { revision: 10, ..point(90) }, ..mark(90, 0) };
    assert_eq!(search(62, &[&[restart]]), Ok(point(1)), "no revision was written meanwhile");
    let unknown = PlanError::UnknownTime { time: at(62), before: point(1), after: point(91) };
    assert_eq!(search(62, &[&[restart, mark(91, 0), mark(92, 0)]]), Err(unknown), "the node then caught up");
}

#[test]
fn the_late_mark_of_a_former_leader_does_not_end_a_search() {
    // The leader was paused from second 2 to 80. Its successor has marked entries 2 to 50.
    let successor = [mark(2, 1), mark(5, 4), mark(50, 49)];
    for revision in [10, 20] {
        let late = Mark { point: Point { index: 2, revision, time: at(80) }, ..mark(2, 1) };
        assert_eq!(search(30, &[&[late], &successor]), Ok(point(5)));
        let unknown = PlanError::UnknownTime { time: at(30), before: point(1), after: late.point };
        assert_eq!(search(30, &[&[late]]), Err(unknown), "the successor's writes are not archived");
    }
    let clock_set_back = Mark { point: Point { time: at(3), ..point(60) }, ..mark(60, 2) };
    assert_eq!(search(30, &[&successor, &[clock_set_back]]), Ok(point(5)));
}

#[test]
fn the_newest_timeline_is_chosen_only_if_it_succeeds_the_others() {
    let chosen = |catalog: &Catalog, target| catalog.choose(None, target).map(|timeline| timeline.id);
    let mut catalog = Catalog::default();
    catalog.add("eu/00000-000000000000000c-00000/base/x", 1);
    assert_eq!(chosen(&catalog, Target::Newest), Err(PlanError::Empty));
    add(&mut catalog, FIRST, &[3], &[(1, 10)]);
    // It was restored at revision 40, and has jumped.
    let inherited = BaseName { point: Point { revision: 40, ..point(20) }, ..base(20).name };
    catalog.add(&ObjectName::Base(RESTORED, inherited).to_string(), 1);
    add(&mut catalog, RESTORED, &[], &[(21, 30)]);
    let both = Err(PlanError::Ambiguous(vec![FIRST, RESTORED]));
    assert_eq!(chosen(&catalog, Target::Revision(50)), both);
    catalog.add(&ObjectName::Restore(RestoreName { restores: 1, first_revision: 200 }).to_string(), 0);
    assert_eq!(chosen(&catalog, Target::Revision(50)), Ok(FIRST));
    assert_eq!(chosen(&catalog, Target::Revision(250)), Ok(RESTORED));
    assert_eq!(chosen(&catalog, Target::Time(at(15))), Ok(FIRST));
    assert_eq!(chosen(&catalog, Target::Newest), Ok(RESTORED));

    // The original still runs, so the other is a copy.
    add(&mut catalog, FIRST, &[], &[(11, 25)]);
    assert_eq!(chosen(&catalog, Target::Newest), both);
    catalog.add(&ObjectName::Restore(RestoreName { restores: 2, first_revision: 999 }).to_string(), 0);
    assert_eq!((catalog.restores_max(), catalog.revision_max()), (2, 999));
}

#[test]
fn a_leader_continues_the_log_where_it_can() {
    for (bases, logs, first_readable, next, missing, is_restorable, why) in [
        (&[][..], &[][..], 4, 4, None, false, "a new timeline"),
        (&[9], &[], 4, 10, None, true, "after the only base"),
        (&[9], &[(1, 20)], 21, 21, None, true, "after the log"),
        (&[9, 30], &[(1, 20)], 21, 21, None, true, "the log is behind the newest base"),
        (&[9, 30], &[(1, 20)], 22, 31, Some(21), true, "a base follows the gap"),
        (&[9], &[(1, 20)], 22, 51, Some(21), false, "the gap needs a base"),
        (&[9], &[(1, 20), (30, 40)], 22, 41, None, false, "an earlier leader has left the gap"),
    ] {
        let mut head = head(bases, logs);
        assert_eq!(head.resume(first_readable, 50), missing, "{why}");
        assert_eq!(head.next_index(), Some(next), "{why}");
        assert_eq!(head.restorable(), is_restorable.then_some(next - 1), "{why}");
        assert_eq!(head.is_base_due(at(50), 8), !is_restorable, "{why}");
    }
}

#[test]
fn a_base_is_due_when_the_log_has_outgrown_it_or_daily() {
    let mut head = head(&[10], &[(1, 10)]);
    assert!(!head.is_base_due(at(9 * DAY_S), 8), "nothing has changed");
    assert!(head.is_base_due(at(10), 9), "a new machine version");
    head.add_log(log(11, 11));
    assert!(!head.is_base_due(at(DAY_S), 8) && head.is_base_due(at(DAY_S + 10), 8));
    head.add_log(Stored { bytes: 4_000, ..log(12, 12) });
    assert!(!head.is_base_due(at(900), 8) && head.is_base_due(at(910), 8));
}

#[test]
fn a_base_expires_only_by_both_clocks() {
    let head = head(&[10, 100, 200], &[]);
    let oldest_needed = |wall_s, cluster_s, retention_s| {
        let now = NodeTime { wall: at(wall_s), cluster: Duration::from_secs(cluster_s) };
        head.oldest_needed(now, Duration::from_secs(retention_s)).map(|base| base.point.index)
    };
    assert_eq!(oldest_needed(250, 250, 300), None);
    assert_eq!(oldest_needed(250, 250, 160), Some(10));
    assert_eq!(oldest_needed(250, 250, 140), Some(100));
    assert_eq!(oldest_needed(400 * DAY_S, 250, 160), Some(10), "the wall clock has jumped");
    assert_eq!(oldest_needed(400 * DAY_S, 400 * DAY_S, 160), Some(200), "the newest base always stays");
    assert_eq!(oldest_needed(400 * DAY_S, 400 * DAY_S, 0), None);
}

#[test]
fn only_changes_get_marks_and_their_number_is_bounded() {
    let mut marks = MarkRecorder::default();
    let observe = |marks: &mut MarkRecorder, index, digest| {
        let digest = Digest::from_number(digest);
        let uptime = Duration::from_secs(index);
        marks.observe(Observation { point: point(index), digest, current_at: Some(at(index)), uptime });
    };
    observe(&mut marks, 1, 5);
    marks.release(1);
    observe(&mut marks, 2, 5);
    assert_eq!((marks.oldest_change(), marks.archived()), (None, Some(2)), "a tick needs no upload");
    for index in 3..100_000 {
        observe(&mut marks, index, index + 5);
    }
    let pending: Vec<_> = marks.marks_from(0, Some(10)).collect();
    assert!(pending.len() <= 36_000);
    assert_eq!((marks.oldest_change(), marks.archived()), (Some(Duration::from_secs(3)), Some(1)));
    assert_eq!((pending[0].since, pending[pending.len() - 1].point.index), (at(2), 99_999));
    assert!(pending.windows(2).all(|pair| pair[1].since == pair[0].point.time));
    assert!(pending.iter().all(|mark| mark.point.time.since(mark.since).as_secs() <= 9), "old marks stay dense");

    let first_since = |revision| marks.marks_from(0, revision).next().map(|mark| mark.since);
    assert_eq!(first_since(Some(9)), Some(Timestamp::default()), "the archive has lost a released write");
}
