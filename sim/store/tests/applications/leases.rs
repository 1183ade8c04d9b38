//! A holder learns that its lease is lost before the lease expires.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::{Either, select};
use quorate_sim::plan::RunPlan;
use quorate_sim::property::APPLICATION_INVARIANT;
use quorate_store::{Error, Event, Store};
use quorate_store_sim::{Application, Process, find_violation};

const TTL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The keys whose deletion some node has seen. A holder notices its loss `DELAY_MS` late.
#[derive(Default)]
struct Expired<const DELAY_MS: u64>(Mutex<BTreeSet<String>>);

impl<const DELAY_MS: u64> Expired<DELAY_MS> {
    async fn hold(&self, store: &Store, process: &Process) -> Result<(), Error> {
        loop {
            let lease = store.lease(TTL).await?;
            let key = format!("leases/{:?}", lease.id());
            lease.put(&key, "").await?;
            let lost = async {
                lease.lost().await;
                store.sleep(Duration::from_millis(DELAY_MS)).await;
            };
            let expired = async {
                while !self.0.lock().expect("no panic").contains(&key) {
                    store.sleep(POLL_INTERVAL).await;
                }
                // After a pause, the task that renews the lease may run later than this one.
                store.sleep(POLL_INTERVAL).await;
            };
            let is_in_time = matches!(select(pin!(lost), pin!(expired)).await, Either::Left(_));
            process.ensure(is_in_time, || format!("{key} has expired, and its holder does not know"));
        }
    }

    async fn watch(&self, store: &Store) -> Result<(), Error> {
        let mut changes = store.watch_prefix("leases/").await?;
        loop {
            if let event @ Event::Delete { .. } = changes.next_event().await? {
                self.0.lock().expect("no panic").insert(event.key_str().into_owned());
            }
        }
    }
}

impl<const DELAY_MS: u64> Application for Expired<DELAY_MS> {
    async fn run(&self, store: Store, process: Process) -> Result<(), Error> {
        tokio::try_join!(self.hold(&store, &process), self.watch(&store)).map(drop)
    }

    async fn verify(&self, _: Store) -> Result<(), String> {
        Ok(())
    }
}

/// The guarantee assumes that clocks run at about the same rate.
fn seeds() -> impl Iterator<Item = std::ops::Range<u64>> {
    (0..).filter(|seed| !RunPlan::draw(*seed).has_clocks()).take(15).map(|seed| seed..seed + 1)
}

#[test]
fn lease_is_reported_lost_before_it_expires() {
    let report = seeds().find_map(find_violation::<Expired<0>>);
    assert_eq!(report.map(|report| (report.seed, report.violation)), None);
}

#[test]
fn the_same_seeds_find_a_holder_that_learns_late() {
    let violation = seeds().find_map(find_violation::<Expired<1000>>).and_then(|report| report.violation);
    assert_eq!(violation.map(|violation| violation.property), Some(APPLICATION_INVARIANT));
}
