//! Builds short runs for the tests of the rules.
//!
//! A test makes a correct run with [`TestRun::call`], alters a call or an entry, and looks at what is violated.

use std::time::Duration;

use crate::api::kv::{KvRequest, Put, Range};
use crate::api::{KeyRange, Request};
use crate::call::{Call, Outcome, Protocol};
use crate::coverage::Coverage;
use crate::log::{Entry, ModelCommand, Observed};
use crate::rules::{self, Environment};
use crate::state::auth::Caller;
use crate::state::{Context, State};

/// Each entry, request and response advances the time by this much.
pub(crate) const STEP_NS: u64 = 1_000_000;

#[derive(Clone, Debug, Default)]
pub(crate) struct TestRun {
    pub(crate) log: Vec<Entry>,
    pub(crate) calls: Vec<Call>,
    pub(crate) environment: Environment,
    /// The state after the log.
    pub(crate) state: State,
    /// The cluster time and the machine version of the next entry.
    pub(crate) context: Context,
    pub(crate) now_ns: u64,
}

pub(crate) fn put(key: &str, value: &str) -> Request {
    KvRequest::Put(Put { key: key.into(), value: value.into(), ..Put::default() }).into()
}

pub(crate) fn get(key: &str) -> Request {
    KvRequest::Range(Range::of(KeyRange::key(key))).into()
}

impl TestRun {
    /// An empty store with a history, at revision 1 and the newest machine version.
    pub(crate) fn new() -> Self {
        let mut run = Self { context: Context { version: u32::MAX, ..Context::default() }, ..Self::default() };
        run.state.init(&run.context, 1);
        run.append(ModelCommand::Init { cluster: 1 });
        run
    }

    /// Advances both the simulation's time and the cluster time.
    pub(crate) fn wait(&mut self, time: Duration) {
        self.now_ns += time.as_nanos() as u64;
        self.context.time += time;
    }

    /// Appends an entry that leads to [`state`](Self::state).
    pub(crate) fn append(&mut self, command: ModelCommand) -> &mut Entry {
        let observed = Observed {
            revision: self.state.mvcc.revision,
            compacted: self.state.mvcc.compacted,
            keep_bytes: self.state.settings.retention().keep_bytes,
            used_bytes: self.state.used_bytes(),
            ..Observed::default()
        };
        let index = self.log.len() as u64 + 1;
        let Context { time, version, .. } = self.context;
        let applied_ns = self.step();
        self.log.push(Entry { index, term: 1, time, version, applied_ns, command, observed });
        self.log.last_mut().unwrap()
    }

    /// Executes an atomic request without a client. A write gets an entry.
    pub(crate) fn commit(&mut self, request: Request) -> Outcome {
        let executed = self.state.execute(&self.context, &Caller::Node, &request);
        let rejection = executed.as_ref().err().copied();
        let outcome = executed.map_or_else(Outcome::Rejected, |(response, next)| {
            self.state = next;
            Outcome::Ok(response)
        });
        if request.is_write() {
            self.append(ModelCommand::Request(request, rejection));
        }
        outcome
    }

    /// A client makes an atomic request, and gets the correct outcome.
    pub(crate) fn call(&mut self, request: Request) -> &mut Call {
        let index = self.start(request.clone());
        let outcome = self.commit(request);
        self.complete(index, outcome)
    }

    /// A client makes a request that leaves the log as it is, and gets this outcome.
    pub(crate) fn call_with(&mut self, request: Request, outcome: Outcome) -> &mut Call {
        let index = self.start(request);
        self.complete(index, outcome)
    }

    /// Starts a call at an up-to-date node, and returns its index. Its outcome is unknown until it is completed.
    pub(crate) fn start(&mut self, request: Request) -> usize {
        let operation = self.calls.len();
        let sent_ns = self.step();
        self.calls.push(Call {
            operation,
            request,
            protocol: Protocol::Grpc,
            credential: Default::default(),
            idempotency_key: None,
            is_replayed: false,
            node: 1,
            node_index: self.log.len() as u64,
            is_after_faults: false,
            sent_ns,
            completed_ns: u64::MAX,
            outcome: Outcome::Unknown,
            messages: Vec::new(),
            values_repaired: 0,
        });
        operation
    }

    pub(crate) fn complete(&mut self, index: usize, outcome: Outcome) -> &mut Call {
        let completed_ns = self.step();
        let call = &mut self.calls[index];
        call.outcome = outcome;
        call.completed_ns = completed_ns;
        call
    }

    /// The property that the run violates, if any. A failing test prints the explanation.
    pub(crate) fn violated(&self) -> Option<&'static str> {
        let violation = rules::check(&self.log, &self.calls, &self.environment, &mut Coverage::default()).err()?;
        eprintln!("{violation}");
        Some(violation.property)
    }

    /// Advances the simulation's time, and returns it.
    pub(crate) fn step(&mut self) -> u64 {
        self.now_ns += STEP_NS;
        self.now_ns
    }
}
