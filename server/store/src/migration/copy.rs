//! etcd's files as a node's copy of the initial data.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Mutex;

use bytes::Bytes;
use openraft_rt::AsyncRuntime;
use quorate::inside::{BackupPieces, DynDisk, InitialCopy, Runtime, lock};
use quorate_core::{ClusterId, Membership};
use quorate_kv::etcd::{CommittedState, Comparison, MemberData, MigratedState, Scratch};
use rand::Rng;

pub(super) struct EtcdCopy {
    data: MemberData,
    /// The users' token secrets are derived from it.
    secret: [u8; 32],
    scratch: Scratch,
    /// The conversion for the digest, which the source need not repeat.
    converted: Mutex<Option<Converted>>,
}

struct Converted {
    state: CommittedState,
    digest: Bytes,
}

impl EtcdCopy {
    pub(super) fn new(data: MemberData, disk: &DynDisk, dir: &Path) -> Self {
        let mut secret = [0; 32];
        Runtime::thread_rng().fill_bytes(&mut secret);
        let scratch = Scratch::in_directory(disk.clone(), dir.to_owned(), Runtime::thread_rng().next_u64());
        Self { data, secret, scratch, converted: Mutex::default() }
    }
}

impl InitialCopy for EtcdCopy {
    fn digest(&self) -> io::Result<Bytes> {
        // Their fingerprint is already a hash of the content.
        if self.data.is_restored() {
            return Ok(Bytes::new());
        }
        let state = self.data.committed_state(self.secret, &self.scratch)?;
        let digest = state.digest()?;
        *lock(&self.converted) = Some(Converted { state, digest: digest.clone() });
        Ok(digest)
    }

    fn compare(&self, others: &BTreeMap<String, Bytes>) -> io::Result<()> {
        let converted = lock(&self.converted);
        let Converted { state, digest } = converted.as_ref().expect("a comparison follows the digest");
        let Comparison { differences, warnings } = state.compare(digest, others)?;
        for warning in warnings {
            tracing::warn!("the migration continues, although not all members are known to be equal: {warning}");
        }
        if differences.is_empty() {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "the members of etcd have diverged: {}. etcd's files are unchanged. Choose the data to keep: start etcd \
             again, and replace the members that differ from it; or start only the member that has it, with \
             --force-new-cluster",
            differences.join("; ")
        )))
    }

    fn read(&self, cluster: ClusterId, membership: &Membership) -> io::Result<BackupPieces> {
        let committed = match lock(&self.converted).take() {
            Some(converted) => converted.state,
            None => self.data.committed_state(self.secret, &self.scratch)?,
        };
        let MigratedState { state, summary, replayed_entries } = self.data.complete(committed, cluster, membership)?;
        tracing::info!(
            revision = summary.revision,
            authentication = summary.is_auth_enabled,
            "read etcd's database, and applied {replayed_entries} later entries of its WAL"
        );
        if let Some(warning) = summary.renaming() {
            tracing::warn!("{warning}");
        }
        Ok(Box::new(state.into_backup()))
    }

    fn release(&self) {
        *lock(&self.converted) = None;
    }
}
