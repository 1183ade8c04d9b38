//! A watch that resumes across reconnects and delivers each event exactly once.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use serde::Deserialize;
use tokio::time::sleep;

use crate::cli::common::{AdminError, ClusterClient, CmdResult, bail, code, eprint_line};
use crate::client::{RestRequest, RestResponse};

/// A node sends progress notifications every few seconds. After this much silence it is hung or partitioned.
const IDLE_TIMEOUT: Duration = Duration::from_secs(7);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Larger than any event with its previous value.
const LINE_BYTES_MAX: usize = 64 << 20;

pub(super) struct ResumingWatch {
    cluster: ClusterClient,
    target: String,
    position: ResumeCursor,
    connection: RestResponse,
    unread: BytesMut,
    /// The length of the prefix of `unread` that is known to have no newline.
    searched: usize,
}

/// The fields of a watch message that determine the position.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct WatchLine {
    r#type: String,
    revision: u64,
    mod_revision: u64,
    last: bool,
    problem: Option<serde_json::Value>,
}

/// The position of a watch. A connection starts at a revision boundary; events have the same order on all nodes.
#[derive(Debug, Default, PartialEq, Eq)]
struct ResumeCursor {
    /// The first incomplete revision. `None` until the first node reports where the watch starts.
    next: Option<u64>,
    /// How many events of that revision were delivered.
    delivered: u64,
    /// How many events of that revision arrived on this connection.
    seen: u64,
}

impl ResumeCursor {
    /// Returns whether the line is an event that was not yet delivered.
    fn advance(&mut self, parsed: &WatchLine) -> bool {
        match parsed.r#type.as_str() {
            "put" | "delete" => {
                self.advance_to(parsed.mod_revision);
                self.seen += 1;
                let is_new = self.seen > self.delivered;
                self.delivered = self.delivered.max(self.seen);
                if parsed.last {
                    self.advance_to(parsed.mod_revision.saturating_add(1));
                }
                return is_new;
            }
            "watching" | "progress" => self.advance_to(parsed.revision.saturating_add(1)),
            _ => {}
        }
        false
    }

    fn advance_to(&mut self, revision: u64) {
        if Some(revision) > self.next {
            *self = Self { next: Some(revision), delivered: 0, seen: 0 };
        }
    }

    fn request(&self, target: &str) -> RestRequest {
        let from = self.next.map(|next| format!("&from_revision={next}")).unwrap_or_default();
        RestRequest::get(format!("{target}{from}")).streamed()
    }
}

impl ResumingWatch {
    pub(super) async fn open(mut cluster: ClusterClient, target: String, from: Option<u64>) -> CmdResult<Self> {
        let position = ResumeCursor { next: from, ..ResumeCursor::default() };
        let connection = cluster.call(&position.request(&target)).await?;
        Ok(Self { cluster, target, position, connection, unread: BytesMut::new(), searched: 0 })
    }

    /// The JSON of the next event. Waits indefinitely while no node serves the watch.
    pub(super) async fn next(&mut self) -> CmdResult<Bytes> {
        loop {
            let why = match self.line().await {
                Err(why) => why,
                Ok(line) => match self.cluster.parse::<WatchLine>(&line)? {
                    WatchLine { problem: Some(problem), .. } => {
                        let detail = problem["detail"].as_str().unwrap_or_default();
                        match problem["type"].as_str() {
                            Some("urn:quorate:problem:compacted") => bail!(code::COMPACTED, "{detail}"),
                            Some("urn:quorate:problem:forbidden") => {
                                return Err(AdminError::permission_revoked(detail));
                            }
                            // If the problem persists, the next node rejects the request.
                            _ => detail.to_owned(),
                        }
                    }
                    parsed if self.position.advance(&parsed) => return Ok(line),
                    _ => continue,
                },
            };
            self.resume(&why).await?;
        }
    }

    /// The error says why the connection is unusable.
    async fn line(&mut self) -> Result<Bytes, String> {
        loop {
            if let Some(end) = self.unread[self.searched..].iter().position(|byte| *byte == b'\n') {
                return Ok(self.unread.split_to(std::mem::take(&mut self.searched) + end + 1).freeze());
            }
            self.searched = self.unread.len();
            if self.searched > LINE_BYTES_MAX {
                return Err(format!("{} sent a line that is too long", self.cluster.node()));
            }
            let chunk = self.connection.next_chunk(IDLE_TIMEOUT).await.map_err(|error| error.to_string())?;
            self.unread.extend_from_slice(&chunk.ok_or_else(|| format!("{} closed the stream", self.cluster.node()))?);
        }
    }

    async fn resume(&mut self, why: &str) -> CmdResult<()> {
        eprint_line(&format!("the watch is interrupted, and will resume where it stopped: {why}"));
        self.unread = BytesMut::new();
        self.searched = 0;
        self.position.seen = 0;
        self.connection = loop {
            self.cluster.next_node();
            sleep(RETRY_DELAY).await;
            match self.cluster.send(&self.position.request(&self.target)).await {
                Ok(response) if response.is_success() => break response,
                // A lagging node does not have the revision yet.
                Ok(response) if response.kind() != "future-revision" => return Err(AdminError::from(&response)),
                Err(error) if !error.is_transient() => return Err(error),
                _ => {}
            }
        };
        eprint_line(&format!("the watch resumes at {}", self.cluster.node()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watch_line(kind: &str, revision: u64, last: bool) -> WatchLine {
        WatchLine { r#type: kind.to_owned(), revision, mod_revision: revision, last, problem: None }
    }

    #[test]
    fn each_event_is_delivered_once_across_reconnects() {
        let changes = [(5, true), (7, false), (7, false), (7, true), (8, false), (8, true)];
        for cuts in (0..=6).flat_map(|first| (0..=6).map(move |second| [first, second, 6])) {
            let mut position = ResumeCursor::default();
            let mut delivered = Vec::new();
            for cut in cuts {
                position.seen = 0;
                let from = position.next.unwrap_or(3);
                assert!(!position.advance(&watch_line("watching", from - 1, false)));
                let sent = changes.iter().enumerate().filter(|(_, (revision, _))| *revision >= from).take(cut);
                let new = sent.filter(|(_, (revision, last))| position.advance(&watch_line("put", *revision, *last)));
                delivered.extend(new.map(|(number, _)| number));
            }
            assert_eq!(delivered, [0, 1, 2, 3, 4, 5], "{cuts:?}");
        }
    }

    #[test]
    fn progress_moves_an_idle_watch_ahead_of_compaction() {
        let mut position = ResumeCursor { next: Some(3), ..ResumeCursor::default() };
        position.advance(&watch_line("progress", 90, false));
        assert_eq!(position.next, Some(91));
    }
}
