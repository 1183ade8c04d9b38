//! Finds the end of the leader's timeline in the bucket.

use std::io;

use futures_util::TryStreamExt;
use quorate_core::archive::{Head, ObjectName, Stored, TimelineId, encode_entry};
use quorate_core::log::record::checksum;
use quorate_core::probe;

use super::{Archiver, Listed};
use crate::platform::bucket::list_all;
use crate::platform::{Instant, Moment};
use crate::request::Consistency;
use crate::sync::lock;

impl Archiver {
    /// Lists the timeline of the leader of `term`. If its log contradicts that timeline, it starts a new branch.
    pub(super) async fn list_timeline(&self, term: u64) -> io::Result<()> {
        // Until an entry of this term is applied, a restore may not be counted.
        self.applied_after_barrier().await?;
        let restores = u16::try_from(self.ctx.store.view().restores()).unwrap_or(u16::MAX);
        let first_branch = TimelineId { restores, cluster: self.ctx.identity.cluster(), branch: 0 };
        let mut timeline = self.newest_branch(first_branch).await?;
        let mut head = self.list_head(timeline).await?;
        if self.contradicts(&head).await? {
            probe!("archive: a leader's log contradicts the archive");
            tracing::warn!(
                "the archive's timeline {timeline} has writes that this cluster lacks, so its disks were rolled back; \
                 that timeline is kept, and a new one starts"
            );
            timeline.branch = timeline.branch.saturating_add(1);
            head = Head::default();
        }
        let mut state = lock(&self.state);
        // The bucket may lack what an earlier leader has reported.
        state.marks.invalidate();
        state.listed = Some(Listed { term, at: Moment::now(), timeline, head });
        Ok(())
    }

    /// The checksum by which a [`LogName`](quorate_core::archive::LogName) identifies the entry at `index`.
    pub(super) async fn entry_checksum(&self, index: u64) -> io::Result<u32> {
        let mut record = Vec::new();
        for entry in self.ctx.log.read_for_archive(index, index, 0).await? {
            encode_entry(entry, &mut record);
        }
        Ok(checksum(&record))
    }

    /// The applied index, once it includes everything that was committed before this call.
    pub(super) async fn applied_after_barrier(&self) -> io::Result<Option<u64>> {
        let view = self.reads.read(Consistency::Linearizable).await.map_err(io::Error::other)?;
        Ok(view.applied().map(|last| last.index))
    }

    async fn newest_branch(&self, mut timeline: TimelineId) -> io::Result<TimelineId> {
        loop {
            let page = self.bucket.list(&timeline.branches_prefix(), &timeline.after_all()).await?;
            match page.objects.iter().filter_map(|object| TimelineId::of(&object.name)).max() {
                Some(later) if later > timeline => timeline = later,
                _ => return Ok(timeline),
            }
        }
    }

    /// Lists the bases, and the log after the newest base that any log follows.
    async fn list_head(&self, timeline: TimelineId) -> io::Result<Head> {
        let mut head = Head::default();
        self.add_listed(&mut head, timeline.base_prefix(), String::new()).await?;
        let starts: Vec<_> = head.bases().rev().map(|base| timeline.log_after(base.point.index)).collect();
        for after in starts.into_iter().chain([String::new()]) {
            self.add_listed(&mut head, timeline.log_prefix(), after).await?;
            if head.last_log().is_some() {
                break;
            }
        }
        Ok(head)
    }

    async fn add_listed(&self, head: &mut Head, prefix: String, after: String) -> io::Result<()> {
        let mut objects = list_all(self.bucket.clone(), prefix, after);
        while let Some(object) = objects.try_next().await? {
            match ObjectName::parse(&object.name) {
                Some(ObjectName::Base(_, name)) => head.add_base(Stored { name, bytes: object.bytes }),
                Some(ObjectName::Log(_, name)) => head.add_log(Stored { name, bytes: object.bytes }),
                Some(ObjectName::Restore(_)) | None => {}
            }
        }
        Ok(())
    }

    /// Whether the timeline has entries that this cluster has not committed.
    async fn contradicts(&self, head: &Head) -> io::Result<bool> {
        let last_log = head.last_log();
        let last = last_log.map(|log| log.last.index).max(head.newest_base().map(|base| base.point.index));
        if last > self.applied_after_barrier().await? {
            return Ok(true);
        }
        let Some(log) = last_log else { return Ok(false) };
        match self.entry_checksum(log.last.index).await {
            Ok(own) => Ok(own != log.checksum),
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => Err(error),
            // An entry that is purged or corrupt proves nothing, and waiting for it would end the archive.
            Err(_) => Ok(false),
        }
    }
}
