//! The apply loop: runs the state machine on its own thread, publishes its changes, and responds to proposers.

use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use openraft::storage::{ApplyResponder, EntryResponder};
use quorate_core::wire::CorruptValue;
use quorate_core::{Command, Context, LogId, StateMachine, StoredMembership};

use super::StateMachineStore;
use crate::disk::panic::message_of;
use crate::platform::{Instant, Moment};
use crate::raft::types::{ApplyResponse, Types, log_id_from, membership_from, raft};
use crate::request::Written;
use crate::store::{ApplyBatch, MemLayer, Result, StoreError};
use crate::sync::lock;
use crate::tuning::storage::APPLY;

/// How long a batch is applied at most; checked between entries.
const PUBLISH_WITHIN: Duration = Duration::from_millis(5);

impl StateMachineStore {
    /// Applies all entries, in batches.
    pub(super) async fn apply_all(
        &self,
        entries: impl Stream<Item = io::Result<EntryResponder<Types>>> + Unpin,
    ) -> io::Result<()> {
        self.check()?;
        let started = Moment::now();
        let mut has_proposers = false;
        let mut ready = entries.ready_chunks(APPLY.publish_every.get());
        while let Some(entries) = ready.next().await {
            APPLY.publish_every.record(entries.len() == APPLY.publish_every.get());
            has_proposers |= entries.iter().flatten().any(|(_, responder)| responder.is_some());
            let mut entries = entries.into_iter().collect::<io::Result<EntriesToApply>>()?;
            while !entries.is_empty() {
                let applier = self.clone();
                let publisher = self.clone();
                *lock(&self.inner.applying_since) = Some(Moment::now());
                let apply = move |_: &_| applier.apply_batch(entries);
                let publish = move |batch: Result<_, _>| batch.map(|batch| publisher.publish(batch));
                let published = self.inner.applier.run_then(apply, publish).await;
                *lock(&self.inner.applying_since) = None;
                let PublishedBatch { replaced: [committed, active], rest } =
                    match published.map_err(StoreError::from)? {
                        Ok(published) => published,
                        Err(BatchError::Failed(error)) => return Err(error.into()),
                        Err(BatchError::Blocked { value, unapplied }) => {
                            self.wait_to_reapply(value).await?;
                            entries = unapplied;
                            continue;
                        }
                    };
                *lock(&self.inner.awaited_value) = None;
                if let Some(layer) = committed {
                    self.discard_committed(layer);
                }
                if let Some(layer) = active {
                    self.discard(layer);
                }
                entries = rest;
                self.apply_backpressure().await?;
            }
        }
        // On a leader, the proposers of the next entries may have signalled their demand before this batch.
        if !has_proposers {
            self.rest(started).await;
        }
        Ok(())
    }

    /// Makes a batch visible, then responds to its proposers. This runs on the applier's thread, whose cache holds the
    /// rows, and which wakes the proposers without a detour through the consensus thread.
    fn publish(&self, applied: UnpublishedBatch) -> PublishedBatch {
        let UnpublishedBatch { batch, responses, rest } = applied;
        let replaced = {
            let mut layers = lock(&self.inner.layers);
            let replaced = layers.publish(batch);
            // Under the lock, so that a local write's response is available as soon as its entry is seen as applied.
            if let Some(own_writes) = &self.inner.owner.own_writes {
                own_writes.record_applied(responses.own_writes);
            }
            replaced
        };
        *lock(&self.inner.next_deadline) = responses.next_deadline;
        self.update_applied();
        self.update_pressure();
        for (responder, response) in responses.proposed_here {
            responder.send(ApplyResponse(response));
        }
        PublishedBatch { replaced, rest }
    }

    /// Applies entries until the batch's time is up or one needs a corrupt value, and returns the rest. The changes are
    /// not visible yet.
    fn apply_batch(&self, mut entries: EntriesToApply) -> Result<UnpublishedBatch, BatchError> {
        let mut count_max = entries.len();
        let AppliedEntries { batch, responses, next_deadline } = loop {
            let mut count = 0;
            match self.apply_entries(entries.iter().take(count_max).map(|(entry, _)| entry), &mut count) {
                Ok(applied) => break applied,
                Err(StoreError::CorruptValue(value)) => {
                    // The batch has a part of the failed entry, so the entries before it are applied to a new one.
                    count_max = count.min(count_max - 1);
                    if count_max == 0 {
                        return Err(BatchError::Blocked { value, unapplied: entries });
                    }
                }
                Err(error) => return Err(BatchError::Failed(error)),
            }
        };
        let mut proposed_here = Vec::with_capacity(responses.len());
        let mut own_writes = Vec::new();
        for ((entry, responder), response) in entries.drain(..responses.len()).zip(responses) {
            own_writes.extend(self.local_response(&entry, response.as_ref()));
            proposed_here.extend(responder.map(|responder| (responder, response)));
        }
        let responses = ApplyResponses { proposed_here, own_writes, next_deadline };
        Ok(UnpublishedBatch { batch, responses, rest: entries })
    }

    /// Applies entries to a new batch until its time is up. `count` says how many succeeded, also after an error.
    fn apply_entries<'a>(
        &self,
        entries: impl ExactSizeIterator<Item = &'a raft::Entry>,
        count: &mut usize,
    ) -> Result<AppliedEntries> {
        let view = self.view();
        let _scope = view.begin_reads();
        let mut batch = ApplyBatch::new(view);
        let mut responses = Vec::with_capacity(entries.len());
        let started = Moment::now();
        for entry in entries {
            responses.push(self.apply_entry(&mut batch, entry)?);
            *count += 1;
            if started.elapsed() > PUBLISH_WITHIN {
                break;
            }
        }
        let context = context(batch.position.applied.unwrap_or_default(), &batch);
        let next_deadline = catch_panic(|| self.inner.machine.next_deadline(&context, &batch));
        batch.check()?;
        let next_deadline = next_deadline.map_err(|what| self.machine_failed(context.log_id, what))?;
        batch.finish();
        self.inner.metrics.applies.record(started.elapsed());
        Ok(AppliedEntries { batch, responses, next_deadline })
    }

    /// The number and response of a write, if this node accepted it.
    fn local_response(&self, entry: &raft::Entry, response: Option<&Bytes>) -> Option<(u64, Written)> {
        let raft::Payload::Normal(Command { stamp: Some(stamp), .. }) = &entry.payload else { return None };
        let is_own = self.inner.owner.own_writes.as_ref().is_some_and(|own_writes| own_writes.owns(stamp));
        let response = response.filter(|_| is_own)?.clone();
        Some((stamp.number, Written { log_id: log_id_from(&entry.log_id), response }))
    }

    /// Applies one entry to the batch, atomically for readers. Returns the state machine's response, if it was called.
    fn apply_entry(&self, batch: &mut ApplyBatch, entry: &raft::Entry) -> Result<Option<Bytes>> {
        let at = log_id_from(&entry.log_id);
        if batch.position.applied >= Some(at) {
            return Err(StoreError::Refused(format!("entry {at} is already applied")));
        }
        let response = match &entry.payload {
            raft::Payload::Blank => None,
            raft::Payload::Normal(command) => self.apply_command(batch, at, command)?,
            raft::Payload::Membership(membership) => {
                let membership = membership_from(membership);
                self.inner.feature_level.fetch_max(membership.feature_level(), Ordering::AcqRel);
                batch.set_membership(StoredMembership { log_id: Some(at), membership });
                None
            }
        };
        batch.position.applied = Some(at);
        // Fails if any of the state machine's reads failed.
        batch.check()?;
        if APPLY.digest_every.record(at.index.is_multiple_of(APPLY.digest_every.get())) {
            let mut digests = lock(&self.inner.digests);
            // The entry may have been applied before, to a batch that was discarded.
            digests.retain(|(index, _)| *index < at.index);
            digests.push_back((at.index, batch.position.digest));
            if APPLY.digests_max.is_exceeded_by(digests.len()) {
                digests.pop_front();
            }
        }
        Ok(response)
    }

    /// Applies a command deterministically. Returns the response, unless it is a tick or a duplicate.
    fn apply_command(&self, batch: &mut ApplyBatch, at: LogId, command: &Command) -> Result<Option<Bytes>> {
        if let Some(led_ns) = command.led_ns {
            batch.advance_time(at.term, led_ns);
        }
        if command.is_tick {
            self.apply_tick(batch, at)?;
            return Ok(None);
        }
        if command.stamp.as_ref().is_some_and(|stamp| !batch.is_first(stamp)) {
            return Ok(None);
        }
        let bytes = &command.bytes;
        batch.set_command(bytes);
        let response = self.call_machine(at, batch, |machine, context, batch| machine.apply(context, bytes, batch))?;
        batch.position.digest.add_response(at.index, &response);
        Ok(Some(response))
    }

    /// Lets the state machine do the work that is due, and records whether that leaves a backlog.
    fn apply_tick(&self, batch: &mut ApplyBatch, at: LogId) -> Result<()> {
        let started = Moment::now();
        let leaves_backlog = self.call_machine(at, batch, |machine, context, batch| {
            let writes_before = batch.writes;
            machine.on_deadline(context, batch);
            // After a tick that changed nothing, the next one would only fill the log.
            batch.writes > writes_before && machine.next_deadline(context, batch).is_some_and(|due| due <= context.time)
        })?;
        *lock(&self.inner.backlog_step) = leaves_backlog.then(|| started.elapsed());
        Ok(())
    }

    /// Calls the state machine with the batch.
    ///
    /// # Errors
    /// The state machine panicked or failed the entry. Its changes are in no view, and are dropped with the batch.
    fn call_machine<T>(
        &self,
        at: LogId,
        batch: &mut ApplyBatch,
        call: impl FnOnce(&dyn StateMachine, &Context, &mut ApplyBatch) -> T,
    ) -> Result<T> {
        // Checked only for commands: a removed node need not support what follows its removal.
        self.inner.record_fault(self.check_compatible(&batch.position))?;
        let context = context(at, batch);
        let done = catch_panic(|| call(&*self.inner.machine, &context, batch));
        // A failed read is the root cause of whatever the state machine did next.
        batch.check()?;
        match &batch.failure {
            Some(what) => Err(self.machine_failed(at, what.clone())),
            None => done.map_err(|what| self.machine_failed(at, what)),
        }
    }

    fn machine_failed(&self, at: LogId, what: String) -> StoreError {
        let error = StoreError::Machine { at, what };
        self.inner.fault.set(error.clone());
        error
    }
}

/// Entries to apply, each with the responder for its proposer.
type EntriesToApply = VecDeque<EntryResponder<Types>>;

/// Why a batch has no entry.
enum BatchError {
    /// The first entry needs a corrupt value.
    Blocked {
        value: Box<CorruptValue>,
        unapplied: EntriesToApply,
    },
    Failed(StoreError),
}

/// A batch with the state machine's results.
struct AppliedEntries {
    batch: ApplyBatch,
    /// One for each entry.
    responses: Vec<Option<Bytes>>,
    next_deadline: Option<Duration>,
}

/// The state machine's responses to a batch.
struct ApplyResponses {
    /// Each with the responder for its proposer.
    proposed_here: Vec<(ApplyResponder<Types>, Option<Bytes>)>,
    /// The responses to this node's own writes, by write number.
    own_writes: Vec<(u64, Written)>,
    /// The state machine's next deadline after the batch.
    next_deadline: Option<Duration>,
}

/// Entries that are applied but not visible yet.
struct UnpublishedBatch {
    batch: ApplyBatch,
    responses: ApplyResponses,
    /// The entries that are still to be applied.
    rest: EntriesToApply,
}

/// What remains to be done after a batch is visible.
struct PublishedBatch {
    /// The frozen and the active layer, if they were replaced.
    replaced: [Option<MemLayer>; 2],
    rest: EntriesToApply,
}

/// The context that the state machine gets for an entry.
fn context(at: LogId, batch: &ApplyBatch) -> Context {
    batch.system.context(at, &batch.position.membership)
}

/// Converts a panic of the state machine into its message.
fn catch_panic<T>(call: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(call)).map_err(|panic| message_of(&*panic))
}
