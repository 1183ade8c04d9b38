//! The store as the simulator's subject. Its clients only show that the cluster serves: they change no key, so the
//! application has the store to itself.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate::inside::lock;
use quorate::{Bytes, Health, Node, StateMachine};
use quorate_check::history::Operation;
use quorate_kv::Kv;
use quorate_sim::SplitMix;
use quorate_sim::hosted::HostedProgram;
use quorate_sim::plan::Workload;
use quorate_sim::platform::SimPlatform;
use quorate_sim::subject::{Applied, CheckResult, OpResponse, OpStatus, Serials, Subject};
use quorate_store::inside::CachingKv;
use quorate_store::{Error, Reason, Store};

use crate::application::ErasedApplication;
use crate::commands::{self, ABSENT_KEY};
use crate::instance::attach;
use crate::program::Program;

#[derive(Clone)]
pub(crate) struct StoreSubject {
    /// Creates the application of a run.
    create: fn() -> Arc<dyn ErasedApplication>,
    /// Receives the TTL of every lease that a run grants.
    ttls: Option<Arc<Mutex<BTreeSet<Duration>>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    Read,
    Write,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum ProbeOutcome {
    Done,
    NotApplied,
    #[default]
    Unknown,
}

impl StoreSubject {
    pub(crate) fn new(create: fn() -> Arc<dyn ErasedApplication>) -> Self {
        Self { create, ttls: None }
    }

    pub(crate) fn collecting_ttls(&self, ttls: Arc<Mutex<BTreeSet<Duration>>>) -> Self {
        Self { create: self.create, ttls: Some(ttls) }
    }
}

impl Subject for StoreSubject {
    type Service = Store;
    type Op = Probe;
    type Outcome = ProbeOutcome;
    type Memory = ();

    const NOT_APPLIED: ProbeOutcome = ProbeOutcome::NotApplied;

    fn version(&self, _upgrades: u32) -> u32 {
        Kv.version()
    }

    fn machine(&self) -> Arc<dyn StateMachine> {
        Arc::new(CachingKv::default())
    }

    fn hosted_program(&self) -> Option<Arc<dyn HostedProgram>> {
        Some(Arc::new(Program::new((self.create)())))
    }

    fn needs_watchdog(&self) -> bool {
        true
    }

    fn serve(&self, node: &Node<SimPlatform>) -> Store {
        attach(node, None).0
    }

    fn draw(&self, _: &Workload, rng: &mut SplitMix, _: &mut Serials) -> Probe {
        if rng.chance(200) { Probe::Write } else { Probe::Read }
    }

    fn again(&self, probe: Probe, _: &Workload, _: &mut Serials) -> Probe {
        probe
    }

    fn probe_write(&self, _: &mut SplitMix, _: &mut Serials) -> Probe {
        Probe::Write
    }

    fn probe_read(&self, _: &mut SplitMix, _: &mut Serials) -> Option<Probe> {
        Some(Probe::Read)
    }

    fn is_write(probe: &Probe) -> bool {
        *probe == Probe::Write
    }

    fn fate(outcome: &ProbeOutcome) -> OpStatus {
        match outcome {
            ProbeOutcome::Done => OpStatus::Done,
            ProbeOutcome::NotApplied => OpStatus::NotApplied,
            ProbeOutcome::Unknown => OpStatus::Unknown,
        }
    }

    async fn ask(store: Store, probe: Probe) -> OpResponse<ProbeOutcome> {
        let result = match probe {
            Probe::Read => store.revision().await.map(drop),
            Probe::Write => store.delete(ABSENT_KEY).await.map(drop),
        };
        let outcome = match &result {
            Ok(()) => ProbeOutcome::Done,
            Err(Error::Unknown(_)) => ProbeOutcome::Unknown,
            Err(_) => ProbeOutcome::NotApplied,
        };
        OpResponse { outcome, disk_full: matches!(result, Err(Error::NotApplied(Reason::DiskFull(_)))) }
    }

    async fn probe(store: Store) -> Option<Health> {
        Some(store.health())
    }

    fn command_in_words(command: &Bytes) -> String {
        commands::describe(command)
    }

    fn response_in_words(response: &Bytes) -> String {
        commands::describe_response(response)
    }

    /// The application checks its own history.
    fn judge(&self, _: &[Operation<Probe, ProbeOutcome>], log: &Applied) -> CheckResult {
        if let Some(ttls) = &self.ttls {
            let granted = log.commands.iter().filter_map(|applied| commands::granted_ttl_s(&applied.command));
            lock(ttls).extend(granted.map(Duration::from_secs));
        }
        CheckResult::default()
    }
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Read { "probe read" } else { "probe write" })
    }
}

impl fmt::Display for ProbeOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Done => "ok",
            Self::NotApplied => "not applied",
            Self::Unknown => "unknown",
        })
    }
}
