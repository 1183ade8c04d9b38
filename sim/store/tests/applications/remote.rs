//! Applications as remote clients.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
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

/// Remote clients write each key once, and record what they are told.
#[derive(Default)]
struct Outcomes {
    /// The versions that each key may have. That of a write in flight or with an unknown outcome is 0 or 1.
    versions: Mutex<BTreeMap<String, RangeInclusive<u64>>>,
}

impl Application for Outcomes {
    const REMOTE_CLIENTS: usize = 2;

    async fn run(&self, store: Store, process: Process) -> Result<(), Error> {
        while process.is_remote() {
            let key = format!("k/{}", self.versions.lock().expect("no panic").len());
            let allow = |versions| _ = self.versions.lock().expect("no panic").insert(key.clone(), versions);
            allow(0..=1);
            let written = match process.random(2) {
                0 => store.put(&key, "").await.map(drop),
                _ => store.txn(Txn::new().then(Op::put(&key, ""))).await.map(drop),
            };
            match written {
                Ok(()) => allow(1..=1),
                Err(Error::Unknown(_) | Error::Internal(_)) => {}
                Err(_) => allow(0..=0),
            }
            store.sleep(Duration::from_millis(process.random(100))).await;
        }
        Ok(())
    }

    async fn verify(&self, store: Store) -> Result<(), String> {
        let allowed = self.versions.lock().expect("no panic").clone();
        let entries = store.list("k/").await.map_err(|error| error.to_string())?.entries;
        let stored = BTreeMap::from_iter(entries.iter().map(|entry| (entry.key_str().into_owned(), entry.version)));
        for (key, versions) in allowed {
            let version = stored.get(&key).copied().unwrap_or(0);
            if !versions.contains(&version) {
                return Err(format!("{key} was written {version} times, and its client expects {versions:?}"));
            }
        }
        Ok(())
    }
}

#[test]
fn remote_write_is_applied_at_most_once_and_as_reported() {
    check::<Outcomes>(0..8);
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
