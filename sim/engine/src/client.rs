//! Clients: sequential processes that send requests to nodes and record the history.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::future::join_all;
use openraft_rt::AsyncRuntime;
use quorate::Health;
use quorate_check::history::{Operation, Recorder};

use crate::SplitMix;
use crate::monitor::InFlightOps;
use crate::plan::Workload;
use crate::platform::{SimRuntime, global_now};
use crate::process::{LiveNode, ProcessHandle};
use crate::subject::{HealthReport, OpStatus, Serials, Subject};
use crate::trace::{Event, Trace};

/// A request that times out may still take effect.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// A crashing client crashes within this time of its request.
const CRASH_WITHIN: Duration = Duration::from_millis(30);
/// Added to a crashed client's id to get that of its successor.
const CLIENT_ID_STEP: u64 = 1_000;

/// The client history of a subject.
pub type OpHistory<S> = Vec<Operation<<S as Subject>::Op, <S as Subject>::Outcome>>;

/// The history and counters that all clients of a run share.
pub struct ClientJournal<S: Subject>(Arc<JournalState<S>>);

/// Each node's process number and client API. Cached, since creating the API takes longer than a request.
type ServiceCache<S> = Vec<Option<(u64, <S as Subject>::Service)>>;

struct JournalState<S: Subject> {
    recorder: Mutex<Recorder<S::Op, S::Outcome>>,
    forwarded: AtomicU64,
    rejected: AtomicU64,
    crashed: AtomicU64,
    retried: AtomicU64,
    services: Mutex<ServiceCache<S>>,
    in_flight: InFlightOps,
    trace: Trace,
}

impl<S: Subject> Clone for ClientJournal<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<S: Subject> ClientJournal<S> {
    pub fn new(trace: Trace, in_flight: InFlightOps) -> Self {
        Self(Arc::new(JournalState {
            recorder: Mutex::default(),
            forwarded: AtomicU64::new(0),
            rejected: AtomicU64::new(0),
            crashed: AtomicU64::new(0),
            retried: AtomicU64::new(0),
            services: Mutex::default(),
            in_flight,
            trace,
        }))
    }

    /// Records that a client sends an operation to `node`.
    fn invoke(&self, client: u64, node: u32, op: S::Op) -> usize {
        self.0.in_flight.fetch_add(1, Ordering::Relaxed);
        let mut recorder = self.0.recorder.lock().unwrap_or_else(PoisonError::into_inner);
        let index = recorder.invoke(client, global_now(), op);
        let op = &recorder.operations()[index].op;
        self.event(node, "client invoke", [client, index as u64], &S::op_fingerprint(op), op);
        index
    }

    fn event(&self, node: u32, kind: &'static str, numbers: [u64; 2], fingerprint: &str, shown: &dyn fmt::Display) {
        let event = Event { at: global_now(), node, kind, subject: fingerprint, numbers, payload: &[] };
        self.0.trace.event_shown_as(event, shown);
    }

    fn complete(&self, client: u64, index: usize, outcome: S::Outcome) {
        self.0.in_flight.fetch_sub(1, Ordering::Relaxed);
        let kind = match S::fate(&outcome) {
            OpStatus::NotApplied => "client not-applied",
            OpStatus::Unknown => "client unknown",
            OpStatus::Done => "client ok",
        };
        self.event(0, kind, [client, index as u64], &S::outcome_fingerprint(&outcome), &outcome);
        self.0.recorder.lock().unwrap_or_else(PoisonError::into_inner).complete(index, global_now(), outcome);
    }

    /// Acknowledged writes that were sent to a node that did not lead.
    pub fn forwarded(&self) -> u64 {
        self.0.forwarded.load(Ordering::Relaxed)
    }

    /// Writes that were rejected because a disk was full.
    pub fn rejected(&self) -> u64 {
        self.0.rejected.load(Ordering::Relaxed)
    }

    /// Operations whose client crashed before it learned the outcome.
    pub fn crashed(&self) -> u64 {
        self.0.crashed.load(Ordering::Relaxed)
    }

    /// Retries of writes of unknown outcome.
    pub fn retried(&self) -> u64 {
        self.0.retried.load(Ordering::Relaxed)
    }

    fn services(&self) -> MutexGuard<'_, ServiceCache<S>> {
        self.0.services.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The history so far. An operator's request may still be in flight.
    pub fn history(&self) -> OpHistory<S> {
        self.0.recorder.lock().unwrap_or_else(PoisonError::into_inner).operations().to_vec()
    }
}

/// One sequential client.
pub struct SimClient<S: Subject> {
    subject: S,
    journal: ClientJournal<S>,
    rng: SplitMix,
    serials: Serials,
    /// Decides when the client crashes and whether it retries.
    crash_rng: SplitMix,
    crash_per_mille: u32,
    memory: S::Memory,
    /// Decides which operations are conditional on the client's memory.
    condition_rng: SplitMix,
}

impl<S: Subject> SimClient<S> {
    /// A client of a run, with its own number.
    pub fn new(subject: S, seed: u64, number: u64, journal: ClientJournal<S>) -> Self {
        let stream = |label| SplitMix::labelled(seed, &format!("{label} {number}"));
        let rng = stream("client");
        let crash_rng = stream("habits of client");
        let condition_rng = stream("conditions of client");
        let serials = Serials::new(number);
        Self {
            subject,
            journal,
            rng,
            serials,
            crash_rng,
            crash_per_mille: 0,
            memory: S::Memory::default(),
            condition_rng,
        }
    }

    /// Sets the share of operations in which the client crashes and continues under another id.
    pub fn set_crash_rate(&mut self, per_mille: u32) {
        self.crash_per_mille = per_mille;
    }

    /// The retry after this outcome, if any: a new operation, since the old one may still take effect.
    pub fn retry(&mut self, op: S::Op, outcome: &S::Outcome, workload: &Workload) -> Option<S::Op> {
        if S::fate(outcome) != OpStatus::Unknown || !self.crash_rng.chance(workload.retry_per_mille) {
            return None;
        }
        self.journal.0.retried.fetch_add(1, Ordering::Relaxed);
        Some(self.subject.again(op, workload, &mut self.serials))
    }

    /// Draws the next pause within a burst.
    pub fn pause(&mut self, workload: &Workload) -> Duration {
        Duration::from_micros(self.rng.skewed(1, workload.pause_ms_max * 1000))
    }

    /// Draws a node.
    pub fn node(&mut self, nodes: usize) -> usize {
        self.rng.below(nodes as u64) as usize
    }

    /// Draws the next operation.
    pub fn draw(&mut self, workload: &Workload) -> S::Op {
        let op = self.subject.draw(workload, &mut self.rng, &mut self.serials);
        self.subject.hang(op, &self.memory, workload, &mut self.condition_rng)
    }

    /// See [`Subject::probe_write`].
    pub fn probe_write(&mut self) -> S::Op {
        self.subject.probe_write(&mut self.rng, &mut self.serials)
    }

    /// See [`Subject::probe_read`].
    pub fn probe_read(&mut self) -> Option<S::Op> {
        self.subject.probe_read(&mut self.rng, &mut self.serials)
    }

    /// Performs [`Subject::final_ops`] on the running ones of these processes.
    pub async fn perform_final_ops(&mut self, processes: &[ProcessHandle]) {
        let running: Vec<_> = processes.iter().filter_map(|process| Some((process, process.1()?))).collect();
        // A member that joined after the liveness checks has had no client yet, but must respond to its peers' queries.
        for ((machine, _), live) in &running {
            drop(self.service(machine.node(), live));
        }
        let ops = self.subject.final_ops(&mut self.rng, &mut self.serials);
        let first = self.node(running.len());
        let performing = ops.into_iter().zip(running.iter().cycle().skip(first)).map(|(op, (process, live))| {
            let mut client =
                Self::new(self.subject.clone(), self.rng.next(), self.serials.client, self.journal.clone());
            async move { client.perform(process, live, op).await }
        });
        join_all(performing).await;
    }

    /// The client API of the process that runs on a node.
    fn service(&self, node: u32, live: &LiveNode) -> S::Service {
        let at = node as usize;
        let mut services = self.journal.services();
        if services.len() <= at {
            services.resize_with(at + 1, || None);
        }
        let known = services[at].take().filter(|(incarnation, _)| *incarnation == live.incarnation);
        let (incarnation, service) = known.unwrap_or_else(|| (live.incarnation, self.subject.serve(&live.node)));
        services[at] = Some((incarnation, service.clone()));
        service
    }

    /// Probes a node's health; `None` if it does not respond `within` this time, or is down.
    pub async fn probe(&self, (machine, live): &ProcessHandle, within: Duration) -> Option<Health> {
        let service = self.service(machine.node(), &live()?);
        let (sender, receiver) = oneshot::channel();
        machine.serve(&"a health probe", async move { _ = sender.send(S::probe(service).await) })?;
        SimRuntime::timeout(within, receiver).await.ok()?.ok()?
    }

    /// A node's health report; `None` if it has none, does not respond `within` this time, or is down.
    pub async fn health_report(&self, (machine, live): &ProcessHandle, within: Duration) -> Option<HealthReport> {
        let service = self.service(machine.node(), &live()?);
        let (sender, receiver) = oneshot::channel();
        machine.serve(&"a health report", async move { _ = sender.send(S::health_report(service).await) })?;
        SimRuntime::timeout(within, receiver).await.ok()?.ok()?
    }

    /// Another client of the same run.
    pub fn fork(&self, seed: u64, number: u64) -> Self {
        Self::new(self.subject.clone(), seed, number, self.journal.clone())
    }

    /// Drops the client APIs of all processes, to free what they hold.
    pub fn disconnect(&self) {
        self.journal.services().clear();
    }

    /// Performs an operation on a node and records it. The request runs in the node's process. Both directions have
    /// latency, and the response is lost if the process dies.
    pub async fn perform(&mut self, (machine, _): &ProcessHandle, live: &LiveNode, op: S::Op) -> S::Outcome {
        let client = self.serials.client;
        let index = self.journal.invoke(client, machine.node(), op.clone());
        SimRuntime::sleep(Duration::from_micros(self.rng.skewed(50, 2_000))).await;
        let (sender, receiver) = oneshot::channel();
        let service = self.service(machine.node(), live);
        let is_write = S::is_write(&op);
        let request = op.clone();
        let forwarded = is_write && !live.node.leadership().current().is_local;
        let task = machine.serve(&request, async move {
            // The client may have stopped waiting.
            let _ = sender.send(S::ask(service, op).await);
        });
        let crashes = self.crash_rng.chance(self.crash_per_mille);
        let timeout = if crashes {
            Duration::from_micros(self.crash_rng.skewed(1, CRASH_WITHIN.as_micros() as u64))
        } else {
            REQUEST_TIMEOUT
        };
        let outcome = match task {
            // No process listens there: the connection is refused.
            None => S::NOT_APPLIED,
            Some(_) => match SimRuntime::timeout(timeout, receiver).await {
                Ok(Ok(response)) => {
                    self.journal.0.rejected.fetch_add(u64::from(response.disk_full), Ordering::Relaxed);
                    response.outcome
                }
                Ok(Err(_)) if !S::has_write_in_flight(&request) => S::NOT_APPLIED,
                _ if is_write => S::Outcome::default(),
                _ => S::NOT_APPLIED,
            },
        };
        SimRuntime::sleep(Duration::from_micros(self.rng.skewed(50, 2_000))).await;
        if forwarded && S::fate(&outcome) == OpStatus::Done {
            self.journal.0.forwarded.fetch_add(1, Ordering::Relaxed);
        }
        self.subject.remember(&mut self.memory, &request, &outcome);
        self.journal.complete(client, index, outcome.clone());
        if crashes && S::fate(&outcome) == OpStatus::Unknown {
            self.journal.0.crashed.fetch_add(1, Ordering::Relaxed);
            self.serials.client += CLIENT_ID_STEP;
        }
        outcome
    }
}
