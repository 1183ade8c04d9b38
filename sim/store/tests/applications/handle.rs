//! The guarantees of the handle under faults.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Duration;

use futures_util::TryStreamExt;
use futures_util::future::try_join4;
use quorate_store::{Error, Event, Op, Store, Txn};
use quorate_store_sim::{Application, Process, check, find_violation};

const TTL: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Guarantees(Mutex<Records>);

#[derive(Default)]
struct Records {
    serial: u64,
    /// The values of the writes that were reported as not applied.
    not_applied: BTreeSet<String>,
    /// The value of the key `log` at each revision, by acknowledgement or by event.
    values: BTreeMap<u64, String>,
    /// The token of each fenced write, by its revision.
    tokens: BTreeMap<u64, u64>,
    /// The newest winner that each node has observed.
    observed: BTreeMap<String, u64>,
}

impl Guarantees {
    fn record(&self, revision: u64, value: &str, process: &Process) {
        let mut records = self.0.lock().expect("no panic");
        let is_twice = records.values.iter().any(|(at, known)| *at != revision && known == value);
        let known = records.values.entry(revision).or_insert_with(|| value.to_owned()).clone();
        process.ensure(known == value, || format!("revision {revision} has both {known} and {value}"));
        process.ensure(!is_twice, || format!("{value} was applied twice"));
        process.ensure(!records.not_applied.contains(value), || format!("{value} was reported as not applied"));
    }

    /// A write is applied once, and never if it is reported as not applied.
    async fn write(&self, store: &Store, process: &Process) -> Result<(), Error> {
        loop {
            store.sleep(Duration::from_millis(process.random(1500))).await;
            let value = {
                let mut records = self.0.lock().expect("no panic");
                records.serial += 1;
                records.serial.to_string()
            };
            match store.put("log", &value).await {
                Ok(revision) => self.record(revision, &value, process),
                Err(Error::Unknown(_)) => {}
                Err(error) => {
                    let mut records = self.0.lock().expect("no panic");
                    let is_seen = records.values.values().any(|known| *known == value);
                    process.ensure(!is_seen, || format!("{value} was applied, but: {error}"));
                    records.not_applied.insert(value);
                }
            }
        }
    }

    /// A watch misses no event and repeats none.
    async fn watch(&self, store: &Store, process: &Process) -> Result<(), Error> {
        let mut changes = store.watch_after("log", 0);
        for version in 1.. {
            let event = changes.next_event().await;
            process.ensure(!event.as_ref().is_err_and(Error::is_transient), || format!("a watch ends: {event:?}"));
            let Event::Put(entry) = event? else { continue };
            process.ensure(entry.version == version, || format!("event {version} is {entry:?}"));
            self.record(entry.mod_revision, &entry.value_str(), process);
        }
        Ok(())
    }

    /// Fenced writes are in the order of their tokens.
    async fn lead(&self, store: &Store, process: &Process) -> Result<(), Error> {
        loop {
            let lock = store.campaign("leader", store.name(), TTL).await?;
            store.sleep(Duration::from_millis(process.random(1000))).await;
            let written = store.txn(Txn::new().when(lock.held()).then(Op::put("fenced", ""))).await;
            if let Some(written) = written.ok().filter(|written| written.succeeded) {
                let tokens = &mut self.0.lock().expect("no panic").tokens;
                tokens.insert(written.revision, lock.token());
                process.ensure(tokens.values().is_sorted(), || format!("tokens by revision: {tokens:?}"));
            }
        }
    }

    /// An observer sees winners in order, and does not end.
    async fn observe(&self, store: &Store, process: &Process) -> Result<(), Error> {
        let mut winners = store.observe("leader");
        let mut last = 0;
        while let Some(winner) = winners.try_next().await? {
            process.ensure(winner.create_revision > last, || format!("{winner:?} follows {last}"));
            last = winner.create_revision;
            self.0.lock().expect("no panic").observed.insert(store.name().to_owned(), last);
        }
        Ok(())
    }
}

impl Application for Guarantees {
    async fn run(&self, store: Store, process: Process) -> Result<(), Error> {
        let store = &store;
        let process = &process;
        let write = self.write(store, process);
        let watch = self.watch(store, process);
        let ended = try_join4(write, watch, self.lead(store, process), self.observe(store, process)).await.map(drop);
        // These tasks return only errors that are not transient, and `run` is dropped when its node stops.
        store.sleep(Duration::from_secs(20)).await;
        process.ensure(false, || format!("a node that continues has returned {ended:?}"));
        ended
    }

    async fn verify(&self, store: Store) -> Result<(), String> {
        let observed = || self.0.lock().expect("no panic").observed.get(store.name()).copied();
        let before = observed();
        store.sleep(TTL).await;
        if observed() > before { Ok(()) } else { Err(format!("no winner has followed {before:?}")) }
    }
}

#[test]
fn writes_watches_and_elections_keep_their_guarantees() {
    check::<Guarantees>(0..15);
}

/// In this seed a watch ends before its node has recorded the failure of its disk.
#[test]
fn watch_of_a_failing_node_ends_permanently() {
    assert_eq!(find_violation::<Guarantees>(81..82).and_then(|report| report.violation), None);
}
