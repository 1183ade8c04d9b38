//! Deletes the expired objects of the leader's own timeline.

use std::io;

use futures_util::TryStreamExt;
use quorate_core::archive::{BaseName, ObjectName, TimelineId};
use quorate_core::probe;

use super::Archiver;
use crate::platform::bucket::list_all;

impl Archiver {
    /// Deletes what a restore from `oldest_needed` on does not read. Bases go first, so that an interruption leaves no
    /// base without its log.
    pub(super) async fn delete_before(&self, timeline: TimelineId, oldest_needed: BaseName) -> io::Result<()> {
        let expired =
            self.with_head(timeline, |head| Vec::from_iter(head.bases().filter(|base| *base < oldest_needed)));
        for base in expired.ok_or_else(|| io::Error::other("the timeline has changed"))? {
            probe!("archive: a base expires");
            self.bucket.delete(&ObjectName::Base(timeline, base).to_string()).await?;
            self.with_head(timeline, |head| head.remove_base(base));
        }
        let mut objects = list_all(self.bucket.clone(), timeline.log_prefix(), String::new());
        while let Some(object) = objects.try_next().await? {
            let Some(ObjectName::Log(_, log)) = ObjectName::parse(&object.name) else { continue };
            if log.last.index > oldest_needed.point.index {
                break;
            }
            probe!("archive: a part of the log expires");
            self.bucket.delete(&object.name).await?;
        }
        Ok(())
    }
}
