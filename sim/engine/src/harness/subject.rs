//! Adapts a [`Trial`] to a [`Subject`] whose clients call the node's own API.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use quorate::{Health, Node, Reason, WriteError};
use quorate_check::history::{Consistency, Operation, Violation};
use quorate_check::log_order::{self, CallResult, Entry, LogPosition, Model, NO_PHANTOM, Request};
use quorate_core::{Context, LogId, StateMachine, StateMut, StateRef};

use super::{Trial, TrialOp};
use crate::SplitMix;
use crate::cost::Costs;
use crate::plan::Workload;
use crate::platform::SimPlatform;
use crate::subject::{Applied, CheckResult, Committed, OpResponse, OpStatus, Serials, Subject};

/// The length of the serial number that prefixes every command.
const SERIAL_BYTES: usize = 8;

/// A workload has no writes if none is drawn in this many attempts.
const DRAWS: usize = 10_000;

/// A [`Trial`] as a [`Subject`].
pub struct TrialSubject<T>(Arc<T>);

impl<T> TrialSubject<T> {
    /// Wraps a trial for [`crate::run::run_plan`].
    pub fn new(trial: T) -> Self {
        Self(Arc::new(trial))
    }
}

impl<T> Clone for TrialSubject<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> fmt::Debug for TrialSubject<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TrialSubject")
    }
}

/// The user's machine, behind a layer that strips the serial number from each command.
struct WithSerial<M>(M);

impl<M: StateMachine> StateMachine for WithSerial<M> {
    fn apply(&self, context: &Context, command: &Bytes, state: &mut dyn StateMut) -> Bytes {
        self.0.apply(context, &command.slice(SERIAL_BYTES.min(command.len())..), state)
    }

    fn next_deadline(&self, context: &Context, state: &dyn StateRef) -> Option<Duration> {
        self.0.next_deadline(context, state)
    }

    fn on_deadline(&self, context: &Context, state: &mut dyn StateMut) {
        self.0.on_deadline(context, state);
    }

    fn version(&self) -> u32 {
        self.0.version()
    }

    fn layout(&self) -> quorate_core::Layout {
        self.0.layout()
    }
}

/// A command or a response, and how to print it.
#[derive(Clone)]
pub struct DescribedBytes {
    bytes: Bytes,
    describe: fn(&Bytes) -> String,
}

impl PartialEq for DescribedBytes {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl fmt::Debug for DescribedBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&(self.describe)(&self.bytes))
    }
}

fn command<T: Trial>(bytes: Bytes) -> DescribedBytes {
    DescribedBytes { bytes, describe: T::command_in_words }
}

fn response<T: Trial>(bytes: Bytes) -> DescribedBytes {
    DescribedBytes { bytes, describe: T::response_in_words }
}

/// A node, and the trial that executes queries on its state.
pub struct TrialService<T> {
    node: Node<SimPlatform>,
    trial: Arc<T>,
}

impl<T> Clone for TrialService<T> {
    fn clone(&self) -> Self {
        Self { node: self.node.clone(), trial: self.trial.clone() }
    }
}

impl<T: Trial> Subject for TrialSubject<T> {
    type Service = TrialService<T>;
    type Op = Request<DescribedBytes, T::Query>;
    type Outcome = CallResult<DescribedBytes, T::Answer>;
    type Memory = ();

    const NOT_APPLIED: Self::Outcome = CallResult::NotApplied;

    fn machine(&self) -> Arc<dyn StateMachine> {
        Arc::new(WithSerial(self.0.machine()))
    }

    fn costs(&self) -> Costs {
        self.0.costs()
    }

    fn serve(&self, node: &Node<SimPlatform>) -> TrialService<T> {
        TrialService { node: node.clone(), trial: self.0.clone() }
    }

    fn draw(&self, workload: &Workload, rng: &mut SplitMix, serials: &mut Serials) -> Self::Op {
        let op = self.0.draw(rng);
        let stale = matches!(op, TrialOp::Read(_)) && rng.chance(workload.stale_per_mille);
        request::<T>(op, if stale { Consistency::Stale } else { Consistency::Linearizable }, serials)
    }

    fn again(&self, op: Self::Op, _workload: &Workload, serials: &mut Serials) -> Self::Op {
        match op {
            Request::Write { command, .. } => Request::Write { serial: serial(serials), command },
            read => read,
        }
    }

    fn probe_write(&self, rng: &mut SplitMix, serials: &mut Serials) -> Self::Op {
        let mut draws = (0..DRAWS).map(|_| self.0.draw(rng));
        let write = draws.find(|op| matches!(op, TrialOp::Write(_)));
        request::<T>(write.expect("the workload must draw some writes"), Consistency::Linearizable, serials)
    }

    fn probe_read(&self, rng: &mut SplitMix, serials: &mut Serials) -> Option<Self::Op> {
        let mut draws = (0..DRAWS).map(|_| self.0.draw(rng));
        let read = draws.find(|op| matches!(op, TrialOp::Read(_)))?;
        Some(request::<T>(read, Consistency::Linearizable, serials))
    }

    fn is_write(op: &Self::Op) -> bool {
        matches!(op, Request::Write { .. })
    }

    fn fate(outcome: &Self::Outcome) -> OpStatus {
        match outcome {
            CallResult::NotApplied => OpStatus::NotApplied,
            CallResult::Unknown => OpStatus::Unknown,
            CallResult::Written { .. } | CallResult::Read { .. } => OpStatus::Done,
        }
    }

    async fn ask(service: TrialService<T>, op: Self::Op) -> OpResponse<Self::Outcome> {
        let TrialService { node, trial } = service;
        match op {
            Request::Write { serial, command } => write::<T>(&node, serial, &command.bytes).await,
            Request::Read { query, consistency } => {
                let outcome = read(&node, &*trial, &query, consistency).await;
                OpResponse { outcome: outcome.unwrap_or(CallResult::NotApplied), disk_full: false }
            }
        }
    }

    async fn probe(service: TrialService<T>) -> Option<Health> {
        Some(service.node.health())
    }

    fn command_in_words(bytes: &Bytes) -> String {
        match bytes.split_first_chunk::<SERIAL_BYTES>() {
            None => format!("a command of {} B", bytes.len()),
            Some((serial, _)) => {
                let serial = u64::from_le_bytes(*serial);
                let command = command::<T>(bytes.slice(SERIAL_BYTES..));
                Self::Op::Write { serial, command }.to_string()
            }
        }
    }

    fn response_in_words(response: &Bytes) -> String {
        T::response_in_words(response)
    }

    fn judge(&self, history: &[Operation<Self::Op, Self::Outcome>], log: &Applied) -> CheckResult {
        let entries: Result<Vec<_>, Violation> = log.commands.iter().map(decode::<T>).collect();
        let ticks: Vec<LogPosition> = log.ticks.iter().map(|(at, time)| place(*at, *time)).collect();
        let model = TrialModel { trial: &*self.0, version: self.0.machine().version() };
        let checked = entries.and_then(|entries| log_order::check(&model, &entries, &ticks, history));
        let written = history.iter().enumerate().filter_map(|(operation, call)| match call.outcome {
            CallResult::Written { index, .. } => Some((operation, index)),
            _ => None,
        });
        CheckResult { violation: checked.err(), written: written.collect(), ..CheckResult::default() }
    }
}

/// A serial number that is unique in the run.
fn serial(serials: &mut Serials) -> u64 {
    serials.client << 32 | serials.take()
}

fn request<T: Trial>(
    op: TrialOp<T::Query>,
    consistency: Consistency,
    serials: &mut Serials,
) -> Request<DescribedBytes, T::Query> {
    match op {
        TrialOp::Write(bytes) => Request::Write { serial: serial(serials), command: command::<T>(bytes) },
        TrialOp::Read(query) => Request::Read { query, consistency },
    }
}

async fn write<T: Trial>(
    node: &Node<SimPlatform>,
    serial: u64,
    command: &Bytes,
) -> OpResponse<CallResult<DescribedBytes, T::Answer>> {
    let mut enveloped = BytesMut::with_capacity(SERIAL_BYTES + command.len());
    enveloped.put_u64_le(serial);
    enveloped.put_slice(command);
    let (outcome, disk_full) = match node.write(enveloped.freeze()).await {
        Ok(written) => (
            CallResult::Written {
                index: written.log_id.index,
                term: written.log_id.term,
                response: response::<T>(written.response),
            },
            false,
        ),
        Err(WriteError::NotApplied(reason)) => (CallResult::NotApplied, matches!(reason, Reason::DiskFull(_))),
        Err(WriteError::Unknown(_)) => (CallResult::Unknown, false),
    };
    OpResponse { outcome, disk_full }
}

async fn read<T: Trial>(
    node: &Node<SimPlatform>,
    trial: &T,
    query: &T::Query,
    consistency: Consistency,
) -> Option<CallResult<DescribedBytes, T::Answer>> {
    let consistency = match consistency {
        Consistency::Linearizable => quorate::Consistency::Linearizable,
        Consistency::Stale => quorate::Consistency::Stale,
    };
    let view = node.read(consistency).await.ok()?;
    let response = view.query(|state| trial.query(state, query)).ok()?;
    Some(CallResult::Read { applied: view.applied().map(|applied| applied.index), answer: response })
}

fn decode<T: Trial>(committed: &Committed) -> Result<Entry<DescribedBytes, DescribedBytes>, Violation> {
    let index = committed.at.index;
    let term = committed.at.term;
    let Some((serial, _)) = committed.command.split_first_chunk::<SERIAL_BYTES>() else {
        let command = committed.command.escape_ascii();
        let explanation = format!("\"{command}\" was applied at {term}.{index}, and no client sent this command");
        return Err(Violation::new(NO_PHANTOM, explanation, []));
    };
    let serial = u64::from_le_bytes(*serial);
    let command = command::<T>(committed.command.slice(SERIAL_BYTES..));
    let at = place(committed.at, committed.time);
    Ok(Entry { at, serial, command, response: response::<T>(committed.response.clone()) })
}

fn place(LogId { term, index }: LogId, time: Duration) -> LogPosition {
    LogPosition { index, term, time }
}

/// A trial's sequential model.
struct TrialModel<'a, T> {
    trial: &'a T,
    version: u32,
}

impl<T> TrialModel<'_, T> {
    /// The context that the machine had at this position.
    fn context(&self, LogPosition { index, term, time }: LogPosition) -> Context {
        Context::new(LogId::new(term, index)).as_version(self.version).at(time)
    }
}

impl<T: Trial> Model for TrialModel<'_, T> {
    type Command = DescribedBytes;
    type Response = DescribedBytes;
    type Query = T::Query;
    type Answer = T::Answer;
    type State = T::State;

    fn initial(&self) -> T::State {
        T::State::default()
    }

    fn write(&self, state: &mut T::State, at: LogPosition, command: &DescribedBytes) -> DescribedBytes {
        response::<T>(self.trial.expect_write(&self.context(at), state, &command.bytes))
    }

    fn tick(&self, state: &mut T::State, at: LogPosition) {
        self.trial.expect_deadline(&self.context(at), state);
    }

    fn read(&self, state: &T::State, query: &T::Query) -> T::Answer {
        self.trial.expect_read(state, query)
    }
}
