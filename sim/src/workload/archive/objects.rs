//! The rules for what leaders upload and delete.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::coverage::Coverage;
use quorate_check::history::Violation;
use quorate_core::Payload;
use quorate_core::archive::{
    Catalog, LogName, ObjectDecoder, ObjectError, ObjectName, ObjectPart, Timeline, TimelineId, Timestamp,
    decode_entries,
};

use super::bucket::Change;
use super::restores::wall_time;
use super::{ArchivedRun, DELETIONS, GAPS, LEADER_CHANGES, OVERLAPS, retention};

const ONLY_COMMITTED: &str = "an archive has only committed entries";
const KEEPS_THE_PERIOD: &str = "the retention deletes nothing that a restore within its period needs";
const NO_GAP: &str = "an archive has no gap unless a leader's log lacked its next entry";
const BRANCHES: &str = "a cluster starts a new timeline exactly if its log contradicts the archive";

impl ArchivedRun<'_> {
    pub(super) fn check_objects(&self, coverage: &mut Coverage) -> Result<(), Violation> {
        let changes = self.bucket.state().changes.clone();
        let mut sizes = BTreeMap::new();
        let mut terms = BTreeSet::new();
        // A base that arrives after a newer one may have missed the retention, which has deleted its log.
        let mut late_bases = Vec::new();
        for Change { at_ns, name, content } in changes {
            match (ObjectName::parse(&name), content) {
                (Some(ObjectName::Log(timeline, log)), Some(content)) if timeline == self.archived.timeline => {
                    terms.extend(self.check_entries(timeline, log, &content)?);
                    sizes.insert(name, content.len());
                }
                (Some(ObjectName::Base(timeline, base)), Some(content)) => {
                    if timeline_of(&sizes, timeline).bases.last().is_some_and(|newest| newest.name > base) {
                        late_bases.push(name.clone());
                    }
                    sizes.insert(name, content.len());
                }
                (_, Some(content)) => _ = sizes.insert(name, content.len()),
                (_, None) => {
                    let timeline = TimelineId::of(&name).expect("only the objects of a timeline expire");
                    let before = timeline_of(&sizes, timeline);
                    sizes.remove(&name);
                    self.check_deletion(&name, &before, &timeline_of(&sizes, timeline), wall_time(at_ns))?;
                    coverage.count(DELETIONS);
                }
            }
        }
        sizes.retain(|name, _| !late_bases.contains(name));
        let timeline = timeline_of(&sizes, self.archived.timeline);
        let has_overlap = timeline.logs.windows(2).any(|pair| pair[1].name.first <= pair[0].name.last.index);
        coverage.add(OVERLAPS, has_overlap.into());
        match timeline.windows().into_iter().find_map(|window| timeline.gap_after(window)) {
            Some(gap) if !self.may_lose_log() => return Err(Violation::new(NO_GAP, gap.to_string(), [])),
            Some(_) => coverage.count(GAPS),
            None => coverage.add(LEADER_CHANGES, (terms.len() > 1).into()),
        }
        self.check_branch()
    }

    /// Returns the terms of the entries.
    fn check_entries(&self, timeline: TimelineId, log: LogName, content: &Bytes) -> Result<BTreeSet<u64>, Violation> {
        let name = ObjectName::Log(timeline, log);
        let violation = |why: String| Violation::new(ONLY_COMMITTED, format!("{name}: {why}"), []);
        let corrupt = |error: ObjectError| violation(error.to_string());
        let mut decoder = ObjectDecoder::new(name);
        decoder.push(content);
        let mut entries = Vec::new();
        while let Some(part) = decoder.next_part().map_err(corrupt)? {
            if let ObjectPart::Data(block) = part {
                entries.extend(decode_entries(&block, log.first + entries.len() as u64).map_err(corrupt)?);
            }
        }
        decoder.finish().map_err(corrupt)?;
        let applied = &self.log.applied;
        for entry in &entries {
            let at = entry.log_id;
            let command = applied.commands.get(applied.commands.partition_point(|it| it.at.index < at.index));
            let tick = applied.ticks.get(applied.ticks.partition_point(|(id, _)| id.index < at.index));
            let later = command.map(|command| command.at).into_iter().chain(tick.map(|(id, _)| *id));
            // Blank entries and duplicates reach no state machine, but no committed entry has a higher term than a
            // later one, or a lower term than an earlier one.
            let is_overwritten =
                later.into_iter().any(|id| if id.index == at.index { id != at } else { id.term < at.term })
                    || self.model.steps[self.model.at_index(at.index)].term > at.term;
            let differs = command.filter(|command| command.at == at).is_some_and(
                |command| !matches!(&entry.payload, Payload::Command(archived) if archived.bytes == command.command),
            );
            if is_overwritten || differs {
                return Err(violation(format!("the cluster has committed another entry than {at}")));
            }
        }
        Ok(entries.iter().map(|entry| entry.log_id.term).collect())
    }

    fn check_deletion(&self, name: &str, before: &Timeline, after: &Timeline, now: Timestamp) -> Result<(), Violation> {
        let retention = retention(self.plan);
        if retention.is_zero() {
            return Err(Violation::new(KEEPS_THE_PERIOD, format!("{name} was deleted without a retention"), []));
        }
        // With skewed clocks, the times in the names are not the real ones. Then only the newest state must stay.
        let start = Timestamp::from_unix_millis(now.unix_millis() - retention.as_millis() as u64);
        let start = if self.plan.has_clocks() { Timestamp::from_unix_millis(u64::MAX) } else { start };
        let windows = before.windows();
        // A former leader's late upload can give an earlier window a time within the period. No restore uses it.
        let first = windows.iter().rposition(|window| window.start.time <= start).unwrap_or(0);
        let needed =
            windows[first..].iter().filter(|window| window.end.time >= start || Some(*window) == windows.last());
        for window in needed {
            let is_kept = after
                .windows()
                .iter()
                .any(|kept| kept.end.index == window.end.index && kept.start.time <= window.start.time.max(start));
            if !is_kept {
                let what = format!("at {now}, deleting {name} loses a part of {} to {}", window.start, window.end);
                return Err(Violation::new(KEEPS_THE_PERIOD, what, []));
            }
        }
        Ok(())
    }

    fn check_branch(&self) -> Result<(), Violation> {
        let timeline = self.archived.timeline;
        let state = self.bucket.state();
        // The lost history belongs to the first cluster that has listed the bucket.
        let is_own = |name: &String| TimelineId::of(name).is_some_and(|id| id.cluster == timeline.cluster);
        let is_rolled_back = state.objects.iter().any(|(name, content)| content.is_empty() && is_own(name));
        let may_be_unnoticed = state.is_rolled_back && self.may_lose_log();
        if timeline.branch == u16::from(is_rolled_back) || may_be_unnoticed {
            return Ok(());
        }
        Err(Violation::new(BRANCHES, format!("the cluster writes {timeline}; rolled back: {is_rolled_back}"), []))
    }

    /// Whether a node can have become the leader without the entries that the archive needs next.
    fn may_lose_log(&self) -> bool {
        let is_limited = self.plan.setup.log_kib_max > 0 || self.plan.knobs.contains_key("archiver.kept_entries_max");
        self.archived.has_installed_snapshot || is_limited || self.plan.has_disk_faults()
    }
}

fn timeline_of(sizes: &BTreeMap<String, usize>, id: TimelineId) -> Timeline {
    let mut catalog = Catalog::default();
    for (name, bytes) in sizes {
        catalog.add(name, *bytes as u64);
    }
    catalog.timelines().find(|timeline| timeline.id == id).cloned().unwrap_or_default()
}
