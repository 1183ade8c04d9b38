//! The state of a disk in the words of a failure.

use std::fmt;

use model::api::ByteString;
use model::text::or_none;
use quorate_core::bootstrap::BootstrapRecord;
use quorate_core::log::format::LogIdentity;

use super::node::{LogContent, RecoveredState, StoreContent};

impl fmt::Display for RecoveredState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let identity = identity_text(self.identity);
        let bootstrap = bootstrap_text(self.bootstrap.as_ref());
        let content = content_text(&self.log, self.store.as_ref());
        write!(f, "{identity} in the boot epoch {}; {bootstrap}; {content}", self.boot_epoch)
    }
}

pub(super) fn identity_text(identity: LogIdentity) -> String {
    format!("the log {:032x} of node {}", identity.uuid, identity.node_id)
}

pub(super) fn bootstrap_text(record: Option<&BootstrapRecord>) -> String {
    let text = |record: &BootstrapRecord| format!("a bootstrap record of the cluster {}", record.cluster_id());
    record.map_or_else(|| "no bootstrap record".to_owned(), text)
}

pub(super) fn content_text(log: &LogContent, store: Option<&StoreContent>) -> String {
    format!("{}; {}", log_text(log), store.map_or_else(|| "no store".to_owned(), store_text))
}

fn log_text(log: &LogContent) -> String {
    let first = or_none(log.entries.first().map(|entry| entry.log_id));
    let [committed, purged, last] = [log.committed, log.purged, log.last].map(or_none);
    let vote = or_none(log.vote);
    let count = log.entries.len();
    format!("{count} entries from {first} to {last}, vote {vote}, committed {committed}, purged {purged}")
}

fn store_text(store: &StoreContent) -> String {
    let pair = |(key, value): (&Vec<u8>, &Vec<u8>)| {
        let [key, value] = [key, value].map(|bytes| ByteString::from(bytes.clone()));
        format!("{key:?}={value:?}")
    };
    let pairs: Vec<_> = store.pairs.iter().map(pair).collect();
    format!("a store at {} with {} pairs ({})", or_none(store.applied), pairs.len(), pairs.join(", "))
}
