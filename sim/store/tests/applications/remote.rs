//! Applications as remote clients.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use quorate_sim::plan::FaultSpec;
use quorate_store::{Error, Op, Store, Txn};
use quorate_store_sim::{Application, Process, check, find_violation};

/// Remote clients take turns to write under a lock. A write with an older token than the last is a violation.
#[derive(Default)]
struct Writers<const IS_FENCED: bool> {
    newest_token: AtomicU64,
    /// The clients that have written.
    names: Mutex<BTreeSet<String>>,
}

impl<const IS_FENCED: bool> Application for Writers<IS_FENCED> {
    const REMOTE_CLIENTS: usize = 2;

    async fn run(&self, store: Store, process: Process) -> Result<(), Error> {
        if !process.is_remote() {
            return Ok(());
        }
        loop {
            let lock = store.lock("writer", Duration::from_secs(5)).await?;
            self.newest_token.fetch_max(lock.token(), Relaxed);
            store.sleep(Duration::from_secs(1)).await;
            let is_superseded = self.newest_token.load(Relaxed) > lock.token();
            let write = if IS_FENCED { Txn::new().when(lock.held()) } else { Txn::new() };
            if store.txn(write.then(Op::put("owner", store.name()))).await?.succeeded {
                process.ensure(!is_superseded, || "a former holder has written".to_owned());
                self.names.lock().expect("no panic").insert(store.name().to_owned());
            }
        }
    }

    async fn verify(&self, store: Store) -> Result<(), String> {
        store.get("owner").await.map_err(|error| error.to_string())?;
        let names = self.names.lock().expect("no panic");
        if names.iter().eq(["c1", "c2"]) { Ok(()) } else { Err(format!("only {names:?} have written")) }
    }
}

#[test]
fn fenced_remote_clients_pass() {
    check::<Writers<true>>(0..6);
}

#[test]
fn unfenced_remote_client_is_found() {
    let found = find_violation::<Writers<false>>(0..20).expect("some holder is paused");
    let violation = found.violation.expect("it has one");
    assert!(violation.explanation.ends_with("a former holder has written"), "{violation}");
    assert!(found.plan.faults.iter().any(|fault| matches!(fault.kind, FaultSpec::RemoteClient(..))), "{}", found.plan);
}
