//! Deletes the expired objects of the leader's own timeline.

use std::future::ready;
use std::io;

use futures_util::TryStreamExt;
use quorate_core::archive::{BaseName, ObjectName, TimelineId};
use quorate_core::probe;

use super::Archiver;
use crate::platform::bucket::list_all;

/// A day has 8,640 parts of the log by default, and a distant bucket needs 0.1 s for each.
const CONCURRENT_DELETIONS: usize = 4;

impl Archiver {
    /// Deletes what a restore from `oldest_needed` on does not read. Bases go first, so that an interruption leaves no
    /// base without its log. They are listed again, because an upload that seemed to fail may have created one.
    pub(super) async fn delete_before(&self, timeline: TimelineId, oldest_needed: BaseName) -> io::Result<()> {
        let mut bases = list_all(self.bucket.clone(), timeline.base_prefix(), String::new());
        while let Some(object) = bases.try_next().await? {
            let Some(ObjectName::Base(_, base)) = ObjectName::parse(&object.name) else { continue };
            if base < oldest_needed {
                probe!("archive: a base expires");
                self.bucket.delete(&object.name).await?;
            }
        }
        self.with_head(timeline, |head| head.remove_bases_before(oldest_needed));

        let logs = list_all(self.bucket.clone(), timeline.log_prefix(), String::new()).try_filter_map(|object| {
            let Some(ObjectName::Log(_, log)) = ObjectName::parse(&object.name) else { return ready(Ok(None)) };
            ready(Ok(Some((object.name, log))))
        });
        let expired = logs.try_take_while(|(_, log)| ready(Ok(log.last.index <= oldest_needed.point.index)));
        let delete = |(name, _): (String, _)| async move {
            probe!("archive: a part of the log expires");
            self.bucket.delete(&name).await
        };
        expired.try_for_each_concurrent(CONCURRENT_DELETIONS, delete).await
    }
}
