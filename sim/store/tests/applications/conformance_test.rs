//! The handle's conformance suite in the simulator, on one node of a cluster that has recovered from its faults.

#[path = "../../../../server/store/tests/handle/conformance/mod.rs"]
mod conformance;

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use quorate_store::{Error, Store};
use quorate_store_sim::{Application, Process, check};

use self::conformance::Server;

/// A run without a healthy node verifies nothing.
static HAS_PASSED: AtomicBool = AtomicBool::new(false);

#[derive(Default)]
struct Conformance {
    has_started: AtomicBool,
}

impl Application for Conformance {
    async fn run(&self, _: Store, _: Process) -> Result<(), Error> {
        Ok(())
    }

    async fn verify(&self, store: Store) -> Result<(), String> {
        // The suite needs the store for itself.
        if self.has_started.swap(true, Relaxed) {
            return Ok(());
        }
        // After an error the simulator would try again.
        if let Err(failures) = conformance::run(&store, Server::Quorate).await {
            panic!("{failures}");
        }
        HAS_PASSED.store(true, Relaxed);
        Ok(())
    }
}

#[test]
fn simulated_handle_conforms() {
    check::<Conformance>(0..2);
    assert!(HAS_PASSED.load(Relaxed));
}
