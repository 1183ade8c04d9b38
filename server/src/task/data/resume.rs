//! The changes of a watch, from any number of connections one after another: none is missing, and none comes twice.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use serde::Deserialize;
use tokio::time::sleep;

use crate::client::{Answer, Question};
use crate::task::frame::{AdminError, Cluster, code, tell};

/// A node tells of its progress every few seconds. One that is silent for this time hangs, or is cut off.
const SILENCE_MAX: Duration = Duration::from_secs(7);
const PAUSE: Duration = Duration::from_millis(200);
/// More than a change with its previous value can have.
const LINE_BYTES_MAX: usize = 64 << 20;

pub(super) struct Changes {
    cluster: Cluster,
    target: String,
    position: Position,
    connection: Answer,
    unread: BytesMut,
    /// So many bytes of `unread` have no line end.
    searched: usize,
}

/// A line of a watch, as far as it tells where the watch is.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Mark {
    r#type: String,
    revision: u64,
    mod_revision: u64,
    last: bool,
    problem: Option<serde_json::Value>,
}

/// A connection begins with a whole revision, whose changes have the same order on all nodes.
#[derive(Debug, Default, PartialEq, Eq)]
struct Position {
    /// The first revision that is not complete. `None` until the first node has said where the watch begins.
    next: Option<u64>,
    /// So many of its changes were handed on.
    given: u64,
    /// So many of its changes have come on this connection.
    seen: u64,
}

impl Position {
    /// Returns whether the line is a change that is new.
    fn advance(&mut self, mark: &Mark) -> bool {
        match mark.r#type.as_str() {
            "put" | "delete" => {
                self.reach(mark.mod_revision);
                self.seen += 1;
                let is_new = self.seen > self.given;
                self.given = self.given.max(self.seen);
                if mark.last {
                    self.reach(mark.mod_revision.saturating_add(1));
                }
                return is_new;
            }
            "watching" | "progress" => self.reach(mark.revision.saturating_add(1)),
            _ => {}
        }
        false
    }

    fn reach(&mut self, revision: u64) {
        if Some(revision) > self.next {
            *self = Self { next: Some(revision), given: 0, seen: 0 };
        }
    }

    fn question(&self, target: &str) -> Question {
        let from = self.next.map(|next| format!("&from_revision={next}")).unwrap_or_default();
        Question::get(format!("{target}{from}")).streamed()
    }
}

impl Changes {
    pub(super) async fn open(mut cluster: Cluster, target: String, from: Option<u64>) -> Result<Self, AdminError> {
        let position = Position { next: from, ..Position::default() };
        let connection = cluster.ask(&position.question(&target)).await?;
        Ok(Self { cluster, target, position, connection, unread: BytesMut::new(), searched: 0 })
    }

    /// The JSON of the next change. It waits for as long as no node serves the watch.
    pub(super) async fn next(&mut self) -> Result<Bytes, AdminError> {
        loop {
            let why = match self.line().await {
                Err(why) => why,
                Ok(line) => match self.cluster.parse::<Mark>(&line)? {
                    Mark { problem: Some(problem), .. } if problem["type"] == "urn:quorate:problem:compacted" => {
                        let detail = problem["detail"].as_str().unwrap_or_default();
                        return Err(AdminError::new(detail).with_code(code::COMPACTED));
                    }
                    Mark { problem: Some(problem), .. } if problem["type"] == "urn:quorate:problem:forbidden" => {
                        return Err(AdminError::of_lost_right(problem["detail"].as_str().unwrap_or_default()));
                    }
                    // If the problem lasts, the next node refuses the request.
                    Mark { problem: Some(problem), .. } => problem["detail"].as_str().unwrap_or_default().to_owned(),
                    mark if self.position.advance(&mark) => return Ok(line),
                    _ => continue,
                },
            };
            self.resume(&why).await?;
        }
    }

    /// The error says why the connection is of no more use.
    async fn line(&mut self) -> Result<Bytes, String> {
        loop {
            if let Some(end) = self.unread[self.searched..].iter().position(|byte| *byte == b'\n') {
                return Ok(self.unread.split_to(std::mem::take(&mut self.searched) + end + 1).freeze());
            }
            self.searched = self.unread.len();
            if self.searched > LINE_BYTES_MAX {
                return Err(format!("{} sends a line without an end", self.cluster.node()));
            }
            let piece = self.connection.piece(SILENCE_MAX).await.map_err(|error| error.to_string())?;
            self.unread.extend_from_slice(&piece.ok_or_else(|| format!("{} has ended it", self.cluster.node()))?);
        }
    }

    async fn resume(&mut self, why: &str) -> Result<(), AdminError> {
        tell(&format!("the watch is interrupted, and will go on where it stopped: {why}"));
        (self.unread, self.searched, self.position.seen) = (BytesMut::new(), 0, 0);
        self.connection = loop {
            self.cluster.next_node();
            sleep(PAUSE).await;
            match self.cluster.send(&self.position.question(&self.target)).await {
                Ok(answer) if answer.is_success() => break answer,
                // A node that is behind does not have the revision yet.
                Ok(answer) if answer.kind() != "future-revision" => return Err(AdminError::from(&answer)),
                Err(error) if !error.is_passing() => return Err(error),
                _ => {}
            }
        };
        tell(&format!("the watch goes on at {}", self.cluster.node()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(kind: &str, revision: u64, last: bool) -> Mark {
        Mark { r#type: kind.to_owned(), revision, mod_revision: revision, last, problem: None }
    }

    #[test]
    fn wherever_two_connections_break_each_change_is_given_once() {
        let changes = [(5, true), (7, false), (7, false), (7, true), (8, false), (8, true)];
        for cuts in (0..=6).flat_map(|first| (0..=6).map(move |second| [first, second, 6])) {
            let (mut position, mut given) = (Position::default(), Vec::new());
            for cut in cuts {
                position.seen = 0;
                let from = position.next.unwrap_or(3);
                assert!(!position.advance(&mark("watching", from - 1, false)));
                let sent = changes.iter().enumerate().filter(|(_, (revision, _))| *revision >= from).take(cut);
                let new = sent.filter(|(_, (revision, last))| position.advance(&mark("put", *revision, *last)));
                given.extend(new.map(|(number, _)| number));
            }
            assert_eq!(given, [0, 1, 2, 3, 4, 5], "{cuts:?}");
        }
    }

    #[test]
    fn progress_moves_an_idle_watch_ahead_of_compaction() {
        let mut position = Position { next: Some(3), ..Position::default() };
        position.advance(&mark("progress", 90, false));
        assert_eq!(position.next, Some(91));
    }
}
