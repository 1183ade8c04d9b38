//! The preset `applications`: a program that uses `Store`, `Lease`, `Lock` and `Watch`.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use model::coverage::Coverage;
use model::timeline::Timeline;
use quorate::Node;
use quorate_check::history::Violation;
use quorate_sim::hosted::{HostedProgram, Reporter};
use quorate_sim::platform::{Machine, SimPlatform};
use quorate_sim::subject::RunLog;

use super::counters::Counters;
use super::{ActivitySpec, Program, ProgramSpec};

const KEYS: ActivitySpec = ActivitySpec { name: "keys", per_mille: 700 };

pub(crate) const SPEC: ProgramSpec = ProgramSpec {
    activities: &[KEYS],
    create: |_, activities| Arc::new(Application { has_keys: activities.has(&KEYS), counters: Counters::default() }),
};

struct Application {
    has_keys: bool,
    counters: Counters,
}

impl HostedProgram for Application {
    fn start(&self, _: &Node<SimPlatform>, _: Reporter) {
        if self.has_keys {
            self.counters.count("processes with an application");
        }
    }

    fn finish(&self, _: Vec<(Machine, Node<SimPlatform>)>, _: Reporter) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

impl Program for Application {
    fn check(&self, _: &Timeline, _: &RunLog, coverage: &mut Coverage) -> Result<(), Violation> {
        self.counters.add_to(coverage);
        Ok(())
    }
}
