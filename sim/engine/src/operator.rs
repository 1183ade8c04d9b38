//! A simulated operator. It retries the removal of a member through any node until that succeeds, so that the machine
//! can rejoin with an empty disk.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::future::BoxFuture;
use openraft_rt::AsyncRuntime;
use quorate::MemberError;
use quorate_check::history::Violation;
use quorate_core::NodeId;
use quorate_core::disk::Wake;

use crate::SplitMix;
use crate::client::{ClientJournal, SimClient};
use crate::identities::Identities;
use crate::monitor::RunMonitor;
use crate::platform::{SimRuntime, SimWake};
use crate::process::{LiveNode, ProcessHandle};
use crate::property::FAILED_REMOVAL_INVISIBLE;
use crate::subject::{OpStatus, OperatorRequest, Serials, Subject};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// The operator gives up after this many attempts, which is many times what the cluster may need to recover.
const ATTEMPTS: u32 = 1_000;

/// The outcome of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestOutcome {
    Granted,
    /// An earlier attempt of the same request may still take effect.
    Rejected,
    NotApplied,
    Unknown,
}

/// Sends a request through the subject's client API; `None` if the subject leaves it to the node's own methods.
pub(crate) type OperatorApi =
    Arc<dyn Fn(&OperatorRequest, ProcessHandle, LiveNode) -> Option<BoxFuture<'static, RequestOutcome>> + Send + Sync>;

/// The [`OperatorApi`] of a subject.
pub(crate) fn api_of<S: Subject>(subject: S, seed: u64, journal: ClientJournal<S>) -> OperatorApi {
    let draws = Mutex::new((SplitMix::labelled(seed, "operator"), Serials::new(0)));
    Arc::new(move |request, process, live| {
        let (rng, serials) = &mut *draws.lock().unwrap_or_else(PoisonError::into_inner);
        let op = subject.operator_op(request, rng, serials)?;
        let mut client = SimClient::new(subject.clone(), rng.next(), 0, journal.clone());
        Some(Box::pin(async move {
            let outcome = client.perform(&process, &live, op).await;
            match S::fate(&outcome) {
                _ if S::is_granted(&outcome) => RequestOutcome::Granted,
                OpStatus::Done => RequestOutcome::Rejected,
                OpStatus::NotApplied => RequestOutcome::NotApplied,
                OpStatus::Unknown => RequestOutcome::Unknown,
            }
        }))
    })
}

/// The removal of a member, pending or done.
#[derive(Debug)]
pub(crate) struct MemberRemoval {
    /// The index of its machine.
    pub(crate) index: usize,
    /// The node id of the member.
    member: Option<u64>,
    /// When its machine restarts with an empty disk.
    pub(crate) rejoin_ns: u64,
    /// Whether the member is removed.
    done: Arc<AtomicBool>,
}

impl MemberRemoval {
    /// A removal for a machine whose member is already gone.
    pub(crate) fn completed(index: usize) -> Self {
        Self { index, member: None, rejoin_ns: 0, done: Arc::new(true.into()) }
    }

    /// Starts to request the removal of a member. Signals `wake` when it is done.
    pub(crate) fn start(
        index: usize,
        rejoin_ns: u64,
        member: u64,
        (processes, api): (Vec<ProcessHandle>, OperatorApi),
        identities: Identities,
        (wake, monitor): (SimWake, RunMonitor),
    ) -> Self {
        identities.record_removal(member);
        let done = Arc::new(AtomicBool::new(false));
        let task_done = done.clone();
        drop(SimRuntime::spawn(async move {
            // Whether a request that was sent may still take effect.
            let mut is_in_flight = false;
            for attempt in 0..ATTEMPTS {
                let process = &processes[(index + attempt as usize) % processes.len()];
                let was_member = identities.is_member(member);
                let response = request_removal(process, member, &api).await;
                is_in_flight |= response != RequestOutcome::NotApplied;
                // A leader that does not know yet that it was deposed may not have learned of the member.
                let is_gone = response == RequestOutcome::Rejected && !identities.is_member(member);
                if response == RequestOutcome::Granted || is_gone {
                    identities.set_leaving(None);
                    task_done.store(true, Ordering::Relaxed);
                    wake.wake();
                    return;
                }
                SimRuntime::sleep(RETRY_INTERVAL).await;
                // A member that has lost its disk is replaced by the new one of its machine, without an operator.
                let is_there = identities.current_id(index as u32 + 1) == Some(member);
                if was_member && is_there && !is_in_flight && !identities.is_member(member) {
                    let text = format!("n{} was removed, but the response was \"not applied\"", index + 1);
                    monitor.report(Violation::new(FAILED_REMOVAL_INVISIBLE, text, []));
                }
            }
        }));
        Self { index, member: Some(member), rejoin_ns, done }
    }

    /// Forgets the removed member if it has rejoined, and returns whether it has. A node that never learned of its
    /// admission keeps sending join requests under the same id. It then counts like any other member of this machine.
    pub(crate) fn forget_rejoined(&mut self, identities: &Identities) -> bool {
        self.member.take_if(|member| identities.stays_member(*member)).is_some()
    }

    /// Whether another node has become a member on this machine meanwhile. This can happen without an operator if the
    /// machine had lost its disk before its member was removed.
    pub(crate) fn is_superseded(&self, machine: u32, identities: &Identities) -> bool {
        let present = identities.current_id(machine);
        present.is_some() && present != self.member && !identities.is_non_member(machine)
    }

    pub(crate) fn removes(&self, member: u64) -> bool {
        self.member == Some(member)
    }

    /// Whether the member is removed.
    pub(crate) fn is_done(&self) -> bool {
        self.done.load(Ordering::Relaxed)
    }
}

/// Sends one removal request to a node.
async fn request_removal(process: &ProcessHandle, member: u64, api: &OperatorApi) -> RequestOutcome {
    let Some(live) = process.1() else { return RequestOutcome::NotApplied };
    if let Some(request) = api(&OperatorRequest::Remove(NodeId(member)), process.clone(), live.clone()) {
        return request.await;
    }
    let (sender, receiver) = oneshot::channel();
    let task = process.0.spawn(async move {
        // The caller may have given up.
        let _ = sender.send(live.node.remove_member(&NodeId(member).to_string(), false).await);
    });
    if task.is_none() {
        return RequestOutcome::NotApplied;
    }
    match SimRuntime::timeout(REQUEST_TIMEOUT, receiver).await {
        Ok(Ok(Ok(_))) => RequestOutcome::Granted,
        Ok(Ok(Err(MemberError::NotFound(_)))) => RequestOutcome::Rejected,
        Ok(Ok(Err(MemberError::NotApplied(_)))) => RequestOutcome::NotApplied,
        _ => RequestOutcome::Unknown,
    }
}
