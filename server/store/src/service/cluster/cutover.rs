//! The [cutover](Cutover) of a cluster that was migrated from etcd: the point after which etcd's files are outdated.
//!
//! A majority of the voters seals those files before the store changes, so etcd can never get a quorum again. The other
//! members seal theirs when they apply the cutover.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft_rt::AsyncRuntime;
use quorate::inside::Runtime;
use quorate::{Consistency, NodeId, View};
use quorate_core::probe;
use quorate_kv::{Cutover, EtcdOrigin, KvCommand, MemberRegistry};

use super::fanout::FanoutTopic;
use super::public_position::PublicPosition;
use crate::service::limiter::WorkLimiter;
use crate::service::{Error, Idempotency, Result, Service};
use crate::tuning::FANOUT;

/// A query whose effect is the seal. The response is an error message, if any.
const SEAL: FanoutTopic = FanoutTopic { name: "seal", needs_root: false };
/// The pause between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Durably makes etcd unable to start on a node's data directory. It can be repeated.
pub type EtcdSeal = Arc<dyn Fn() -> BoxFuture<'static, io::Result<()>> + Send + Sync>;

/// What a node knows about its cluster's migration.
pub(crate) struct CutoverState {
    /// Whether no cutover is pending. Most clusters never had one.
    is_complete: AtomicBool,
    seal: OnceLock<EtcdSeal>,
    is_sealed: AtomicBool,
    pub(super) position: PublicPosition,
    attempts: WorkLimiter,
}

impl CutoverState {
    pub(crate) fn new() -> Self {
        Self {
            is_complete: AtomicBool::new(false),
            seal: OnceLock::new(),
            is_sealed: AtomicBool::new(false),
            position: PublicPosition::default(),
            attempts: WorkLimiter::new(1),
        }
    }
}

impl Service {
    /// Call it before the router is built: until then a node does not report that it has sealed its files.
    pub(crate) fn set_etcd_seal(&self, seal: EtcdSeal) {
        self.cutover.seal.get_or_init(|| seal);
    }

    pub(crate) fn register_cutover(&self) {
        self.register_query(SEAL, |store, (): ()| async move { store.seal().await.err().map(|why| why.to_string()) });
    }

    /// Reads the state of the migration, until it is known to be complete. Returns the pending cutover.
    pub(crate) fn observe_cutover(&self, view: &View) -> Result<Option<Cutover>> {
        if (self.is_cut_over() && self.cutover.position.is_final()) || view.applied().is_none() {
            return Ok(None);
        }
        let cluster = self.node.cluster_id().0;
        let (pending, origin) = view.query(|state| (Cutover::read(state), EtcdOrigin::read(state, cluster)))?;
        self.cutover.position.observe(origin, view.membership().machine_version());
        self.cutover.is_complete.fetch_or(pending.is_none(), Ordering::AcqRel);
        Ok(pending.filter(|_| !self.is_cut_over()))
    }

    pub(crate) fn is_cut_over(&self) -> bool {
        self.cutover.is_complete.load(Ordering::Acquire)
    }

    /// Completes the cutover if it is pending. This precedes every write of a client, and is itself a write. It also
    /// precedes the removal of a member, which could otherwise leave too few of etcd's voters to seal.
    pub(crate) fn boxed_cutover(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.ensure_cutover())
    }

    async fn ensure_cutover(&self) -> Result<()> {
        if self.is_cut_over() {
            return Ok(());
        }
        let mut view = self.node.read(Consistency::Stale).await?;
        if view.applied().is_none() {
            view = self.read_timed(Consistency::Linearizable).await?;
        }
        if self.observe_cutover(&view)?.is_none() {
            return Ok(());
        }
        // A request without valid credentials must not end the way back.
        self.check_permission(&view, |_| Ok(())).await?;
        drop(view);
        let mut why = "another request is completing it".to_owned();
        let timeout = FANOUT.cutover_timeout.get();
        let completed = Runtime::timeout(timeout, self.as_node().complete_cutover(&mut why)).await;
        FANOUT.cutover_timeout.record(completed.is_err());
        let late = || Error::NotReady(format!("the migration from etcd is not complete: {why}"));
        completed.map_err(|_| late())?.map_err(Error::before_write)
    }

    /// `why` has the reason for the last failed attempt.
    async fn complete_cutover(self, why: &mut String) -> Result<()> {
        let _permit = self.cutover.attempts.acquire().await;
        while !self.is_cut_over() {
            if let Err(error) = self.seal_majority().await {
                if *why != error {
                    tracing::warn!("writes wait for the end of the migration from etcd: {error}");
                }
                *why = error;
                Runtime::sleep(RETRY_INTERVAL).await;
                continue;
            }
            self.propose(&KvCommand::CompleteCutover, Idempotency::NONE).await?;
            self.cutover.is_complete.store(true, Ordering::Release);
            tracing::info!("the migration from etcd is complete: the store now accepts writes");
        }
        Ok(())
    }

    async fn seal_majority(&self) -> Result<(), String> {
        // Without a quorum no write can follow, and a sealed node would have lost its way back for nothing.
        let view = self.node.read(Consistency::Linearizable).await.map_err(|error| error.to_string())?;
        let slots = view.query(|state| MemberRegistry::read(state)).map_err(|error| error.to_string())?.seats;
        let mut quorums = view.membership().configs.clone();
        drop(view);
        // Nodes may have joined since. The voters of etcd are those that have its member ids.
        quorums.push(slots.iter().filter(|it| it.is_taken && !it.is_learner).map(|it| NodeId(it.node)).collect());
        let mut sealed = Vec::new();
        let mut failures = Vec::new();
        for response in self.fan_out::<Option<String>>(SEAL, ()).await {
            match response.result.unwrap_or_else(|error| Some(error.to_string())) {
                None => sealed.push(response.id),
                Some(why) => failures.push(format!("{}: {why}", response.name)),
            }
        }
        let sealed_of = |voters: &BTreeSet<NodeId>| sealed.iter().filter(|id| voters.contains(id)).count();
        if quorums.iter().all(|voters| voters.is_empty() || 2 * sealed_of(voters) > voters.len()) {
            return Ok(());
        }
        probe!("migration: too few voters have sealed their files for the cutover");
        Err(format!("most voters have not sealed etcd's files ({})", failures.join("; ")))
    }

    /// A step of every node's maintenance. Returns whether the migration needs no further step.
    pub(super) async fn advance_cutover(&self, view: View) -> bool {
        let pending = self.observe_cutover(&view);
        drop(view);
        let result = match pending {
            Ok(Some(Cutover { due: Some(due), .. })) if self.leads_at(due).await => {
                self.boxed_cutover().await.map_err(|error| error.to_string())
            }
            Ok(Some(_)) => Ok(()),
            _ if self.is_cut_over() => self.seal().await.map_err(|error| format!("cannot seal etcd's files: {error}")),
            _ => return true,
        };
        result.inspect_err(|why| tracing::warn!("{why}")).is_ok() && self.is_cut_over() && self.is_sealed()
    }

    /// Whether this node leads, and the cluster time has reached `time`. A stale read has only the last entry's time.
    async fn leads_at(&self, time: Duration) -> bool {
        self.node.leadership().current().is_local
            && self.node.read(Consistency::Linearizable).await.is_ok_and(|view| time <= view.now())
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.cutover.seal.get().is_none() || self.cutover.is_sealed.load(Ordering::Acquire)
    }

    async fn seal(&self) -> io::Result<()> {
        let Some(seal) = self.cutover.seal.get().filter(|_| !self.is_sealed()) else { return Ok(()) };
        seal().await?;
        probe!("migration: a node seals its files after the cutover", self.is_cut_over());
        if !self.cutover.is_sealed.swap(true, Ordering::AcqRel) {
            tracing::info!("sealed etcd's files in member/: etcd no longer starts on them");
        }
        Ok(())
    }
}
