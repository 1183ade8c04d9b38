//! A watch on this node's own history.

use futures_util::{StreamExt, stream};
use quorate::Reason;
use quorate_kv::KeyRange;

use crate::handle::backend::{Batch, Items, WatchStart};
use crate::handle::time::unless;
use crate::service::{Error, EventFilter, Service, WatchSpec, WatchStream, WatchSync, WatchUpdate, WatchWakeup};

struct LocalWatch {
    stream: WatchStream,
    start: WatchStart,
    wants_progress: bool,
}

pub(super) async fn open(service: &Service, start: WatchStart) -> Result<Items<Batch>, Error> {
    let spec = WatchSpec {
        range: KeyRange::new(&start.key, &start.range_end),
        next: start.after.saturating_add(1),
        filter: EventFilter { prev_kv: start.with_previous, ..EventFilter::ALL_EVENTS },
        takes_fragments: true,
    };
    let mut stream = WatchStream::new(service.clone());
    stream.add(None, spec).await?;
    let watch = LocalWatch { stream, start, wants_progress: false };
    // Its errors are this node's own, and may precede the node's record of its failure.
    Ok(stream::try_unfold(watch, |mut watch| async move { Ok(Some((watch.next().await?, watch))) }).boxed())
}

impl LocalWatch {
    /// Unlike a remote client, the application cannot turn to another node. So this outlasts a time without a leader.
    async fn next(&mut self) -> Result<Batch, Error> {
        loop {
            if self.wants_progress && !self.stream.is_urgent() {
                let progress = self.stream.progress().await?;
                self.wants_progress = progress == WatchSync::Behind;
                if let WatchSync::All(header) = progress {
                    return Ok(Batch { events: Vec::new(), complete: header.revision.unsigned_abs() });
                }
            }
            match unless(self.stream.wait(false), self.start.progress.take()).await {
                Ok(()) => {
                    self.wants_progress = true;
                    self.stream.reset_progress();
                    continue;
                }
                Err(WatchWakeup::Stopped) => return Err(Error::NotApplied(Reason::Stopping)),
                Err(_) => {}
            }
            match self.stream.next().await? {
                Some(WatchUpdate::Events { events, header, is_fragment, .. }) => {
                    let complete = header.revision.unsigned_abs() - u64::from(is_fragment);
                    return Ok(Batch { events: events.value, complete });
                }
                Some(WatchUpdate::Compacted { oldest, .. }) => return Err(Error::Compacted { oldest }),
                Some(WatchUpdate::Canceled { why, .. }) => return Err(why),
                None => {}
            }
        }
    }
}
