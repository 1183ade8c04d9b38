//! The operations of the cost workload, and their outcomes.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quorate_kv::api::Event;
use quorate_sim::subject::Serials;

pub(super) type Operation = quorate_check::history::Operation<Op, Outcome>;

#[derive(Clone, Debug)]
pub struct Op {
    pub(super) client: u64,
    pub(super) serial: u64,
    pub(super) kind: OpKind,
    /// Whether an earlier operation of the client queued this one.
    pub(super) is_follow_up: bool,
}

/// Revisions are drawn as a distance into the past, which `ClientState::fill_in` converts to a revision.
#[derive(Clone, Debug)]
pub(super) enum OpKind {
    /// Sets the work budget and the size limit of the history.
    Configure {
        limits_history: bool,
    },
    /// Puts the operation's own key.
    Put,
    /// Reads the operation's own key.
    Get,
    /// Puts keys in batches. Lease 0 means none.
    Load {
        keys: KeySet,
        lease: i64,
    },
    Delete(KeySet),
    /// Reads the first `limit` keys, or all keys if it is 0. Revision 0 is the current one.
    List {
        limit: i64,
        revision: u64,
    },
    Compact {
        revision: u64,
    },
    /// Rewrites the store of the node that receives the request.
    Defragment,
    /// Grants a lease with the operation's id.
    Grant {
        ttl_s: i64,
    },
    Revoke {
        lease: i64,
    },
    Scan(ScanTxn),
    /// Reads all keys several times in one request. Revision 0 is the current one.
    Read {
        times: usize,
        revision: u64,
    },
    Watch(Herd),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum KeySet {
    Fixed(Range<u32>),
    Data(Range<u32>),
}

/// A transaction that scans the fixed keys, and puts the operation's own key.
#[derive(Clone, Copy, Debug)]
pub(super) struct ScanTxn {
    /// The rows that count against the budget once the fixed keys are loaded.
    pub(super) rows: u64,
    pub(super) mode: ScanMode,
    pub(super) is_nested: bool,
    /// Whether the node's admission check is bypassed, as if the state had grown after the check.
    pub(super) is_direct: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScanMode {
    Compare,
    Count,
    FirstKey,
    /// The first key at an earlier revision. May count more than `rows`.
    AtRevision(u64),
}

/// Watchers on one stream.
#[derive(Clone, Debug)]
pub(super) struct Herd {
    pub(super) watchers: Vec<WatcherSpec>,
    /// How long the client reads before it requests progress.
    pub(super) duration_ms: u64,
}

#[derive(Clone, Debug)]
pub(super) struct WatcherSpec {
    pub(super) keys: KeySet,
    pub(super) from: u64,
    pub(super) fragment: bool,
    pub(super) prev_kv: bool,
}

#[derive(Clone, Debug, Default)]
pub enum Outcome {
    #[default]
    Unknown,
    /// The last request was not applied. Earlier batches of a load may have been.
    Failed,
    Done {
        revision: u64,
    },
    /// A list at a revision: the number of keys returned, and the response's `count`.
    Listed {
        revision: u64,
        keys: i64,
        count: i64,
    },
    OverBudget,
    OverMemory,
    Rejected(String),
    /// What each watcher received, and the revision of the progress notification.
    Watched {
        received: Arc<[WatcherLog]>,
        progress: Option<u64>,
    },
}

/// What a watcher received.
#[derive(Clone, Debug, Default)]
pub struct WatcherLog {
    pub(super) events: Vec<Event>,
    /// The number of events received after each response that was not a fragment.
    pub(super) boundaries: Vec<usize>,
    pub(super) fragments: u64,
    pub(super) end: Option<WatchEnd>,
}

#[derive(Clone, Debug)]
pub(super) enum WatchEnd {
    /// The history is compacted to this revision.
    Compacted(u64),
    Canceled(String),
}

pub(super) fn revision(event: &Event) -> u64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision.unsigned_abs())
}

impl Op {
    pub(super) fn new(kind: OpKind, serials: &mut Serials) -> Self {
        Self { client: serials.client, serial: serials.take(), kind, is_follow_up: false }
    }

    /// An id that is unique among operations.
    pub(super) fn id(&self) -> i64 {
        (self.client << 32 | self.serial).cast_signed()
    }

    pub(super) fn own_key(&self) -> Bytes {
        format!("own/{}-{}", self.client, self.serial).into()
    }
}

impl KeySet {
    pub(super) fn numbers(&self) -> Range<u32> {
        let (Self::Fixed(numbers) | Self::Data(numbers)) = self;
        numbers.clone()
    }

    pub(super) fn key(&self, number: u32) -> Bytes {
        format!("{}/{number:04}", if matches!(self, Self::Fixed(_)) { 'f' } else { 'd' }).into()
    }

    /// The first key, and the one after the last.
    pub(super) fn bounds(&self) -> (Bytes, Bytes) {
        (self.key(self.numbers().start), self.key(self.numbers().end))
    }
}

impl fmt::Display for Op {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}: ", self.client, self.serial)?;
        match &self.kind {
            OpKind::Watch(Herd { watchers, .. }) => {
                let from = watchers.iter().map(|watcher| watcher.from).min().unwrap_or(0);
                write!(f, "{} watchers from revision {from} or later", watchers.len())
            }
            kind => write!(f, "{kind:?}"),
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Watched { received, progress } => {
                let events: usize = received.iter().map(|watcher| watcher.events.len()).sum();
                write!(f, "{events} events, complete up to {progress:?}")
            }
            outcome => write!(f, "{outcome:?}"),
        }
    }
}
