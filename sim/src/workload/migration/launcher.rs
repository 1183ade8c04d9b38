//! One run of the preset: starts the server of each process as the daemon does, and observes etcd's files.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use model::call::Call;
use model::coverage::Coverage;
use model::log::Entry;
use quorate::inside::{DynDisk, Platform, lock};
use quorate::{Node, NodeConfig, StartError};
use quorate_check::history::Violation;
use quorate_core::StateRef;
use quorate_sim::launcher::Launcher;
use quorate_sim::platform::{Machine, SimPlatform, global_now};
use quorate_sim::subject::RunLog;
use quorate_store::inside::EtcdSeal;
use serde_json::Value;

use super::backup;
use super::etcd::{CLUSTER_ID, FIRST_TERM, is_sealed};
use super::history::{EARLIER_CLUSTER, EarlierHistory, LEASE, commands};
use super::rules::{ALL_SEAL, CONTINUES_TERM, EtcdRun, KEEPS_IDS, LEASE_EXPIRES, REMOVES_BACKUP};
use super::spec::{MigrationSpec, Variant};
use super::unmonitored::{MIGRATION, WAIT_MAX, list_as_kubeadm, name, post, wait_for, wait_until};
use crate::workload::Setup;
use crate::workload::features::Feature;
use crate::workload::log::InitialLog;
use crate::workload::server::{PublicIds, Server};

/// The machines of a run, and what runs on them.
pub(crate) struct MigrationRun {
    setup: Arc<Setup>,
    pub(super) spec: MigrationSpec,
    pub(super) machines: Vec<Machine>,
    /// By machine: the seal of a process that is starting.
    seals: Mutex<BTreeMap<u32, EtcdSeal>>,
    /// By machine: the server of the last process that has started.
    servers: Mutex<BTreeMap<u32, Server>>,
    seal_times: SealTimes,
    /// The rows that the conversion of etcd's files has made.
    converted: Mutex<Option<BTreeMap<Bytes, Bytes>>>,
    recovered: Mutex<Vec<Machine>>,
}

/// By machine: when its seal was first seen on the medium. A node reports a seal only after one of the observed calls
/// has returned, so no write may rely on an earlier time.
#[derive(Clone, Default)]
struct SealTimes(Arc<Mutex<BTreeMap<u32, u64>>>);

impl MigrationRun {
    pub(crate) fn new(setup: Arc<Setup>, machines: &[Machine]) -> Self {
        Self {
            spec: MigrationSpec::of(&setup.plan),
            setup,
            machines: machines.to_vec(),
            seals: Mutex::default(),
            servers: Mutex::default(),
            seal_times: SealTimes::default(),
            converted: Mutex::default(),
            recovered: Mutex::default(),
        }
    }

    /// The server of a node that has started.
    pub(crate) fn server(&self, node: &Node<SimPlatform>) -> Option<Server> {
        lock(&self.servers).values().find(|server| server.node.node_id() == node.node_id()).cloned()
    }

    /// The writes that precede the log of the run. A store that is migrated belongs to the new cluster at once, and one
    /// that is restored only after its first write.
    pub(crate) fn initial_log(&self) -> InitialLog {
        let is_restored = self.spec.has(Variant::Backup);
        let new_cluster = lock(&self.servers).values().next().map(|server| server.node.cluster_id().0);
        let cluster = new_cluster.filter(|_| !is_restored).unwrap_or(EARLIER_CLUSTER);
        InitialLog {
            commands: commands(cluster, &EarlierHistory::of(&self.spec).writes),
            is_restored,
            converted: lock(&self.converted).clone(),
        }
    }

    /// Checks when etcd's files were sealed.
    pub(crate) fn check(
        &self,
        entries: &[Entry],
        calls: &[Call],
        log: &RunLog,
        coverage: &mut Coverage,
    ) -> Result<(), Violation> {
        if self.spec.has(Variant::Backup) {
            return Ok(());
        }
        for machine in &self.machines {
            self.seal_times.observe(machine);
        }
        let run = EtcdRun {
            plan: &self.setup.plan,
            log,
            entries: &entries[entries.partition_point(|entry| entry.index == 0)..],
            calls,
            sealed_ns: &lock(&self.seal_times.0),
            ttl_s: EarlierHistory::of(&self.spec).ttl_s(),
            has_options: self.setup.features.has(Feature::Options),
        };
        run.check(coverage)
    }

    /// The machines that served after the faults, and whose disks were never corrupted.
    pub(super) fn recovered(&self) -> Vec<Machine> {
        lock(&self.recovered).clone()
    }

    fn machine(&self, number: u32) -> &Machine {
        &self.machines[number as usize - 1]
    }

    async fn post(&self, machine: &Machine, path: &str) -> Option<Value> {
        let router = lock(&self.servers).get(&machine.node())?.router.clone();
        post(machine, router, path, "{}").await
    }

    async fn check_etcd_member(&self, machine: &Machine) -> Result<(), Violation> {
        let number = machine.node();
        // The request has no credentials.
        if self.spec.has(Variant::ReadOnly) || !self.setup.features.has(Feature::Users) {
            self.check_ids(machine).await.map_err(|what| Violation::new(KEEPS_IDS, format!("n{number} {what}"), []))?;
            let continues = self.check_position(machine).await;
            continues.map_err(|what| Violation::new(CONTINUES_TERM, format!("n{number} {what}"), []))?;
        }
        let has_lease = self.spec.has(Variant::EtcdLease);
        if self.spec.has(Variant::ReadOnly) {
            if !has_lease {
                return Ok(());
            }
            let without_lease =
                || async { self.post(machine, "lease/leases").await.filter(|it| !it["leases"].is_array()) };
            if wait_for(without_lease).await.is_none() {
                let what = format!("n{number} still lists the lease {LEASE:x} {WAIT_MAX:?} after the recovery");
                return Err(Violation::new(LEASE_EXPIRES, what, []));
            }
        }
        if wait_until(|| is_sealed(machine)).await {
            return Ok(());
        }
        let what = format!("etcd could still start on n{number} {WAIT_MAX:?} after the recovery");
        Err(Violation::new(ALL_SEAL, what, []))
    }

    /// A rollback continues from etcd's log, so a cluster without a write must not get ahead of it either.
    async fn check_position(&self, machine: &Machine) -> Result<(), String> {
        let status = wait_for(|| self.post(machine, "maintenance/status")).await.ok_or("reports no status")?;
        let number = |value: &Value| value.as_str().and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
        let found = [&status["header"]["raft_term"], &status["raftTerm"], &status["raftIndex"]].map(number);
        let term = if self.spec.has(Variant::Rollback) { FIRST_TERM + 2 } else { FIRST_TERM };
        let index = u64::from(self.spec.members) + EarlierHistory::of(&self.spec).writes.len() as u64;
        let etcds = [term, term, index];
        let is_unwritten = self.spec.has(Variant::ReadOnly) && !self.spec.has(Variant::EtcdLease);
        let is_right = found.iter().zip(etcds).all(|(found, etcds)| *found >= etcds);
        if is_right && (!is_unwritten || found == etcds) {
            return Ok(());
        }
        Err(format!("reports the terms and the index {found:?}; etcd had {etcds:?}"))
    }

    async fn check_ids(&self, machine: &Machine) -> Result<(), String> {
        let response = wait_for(|| self.post(machine, "cluster/member/list")).await.ok_or("lists no members")?;
        let text = |value: &Value| value.as_str().unwrap_or("none").to_owned();
        let members = response["members"].as_array().into_iter().flatten();
        let members = members.map(|member| format!("{} has {}", text(&member["name"]), text(&member["ID"])));
        let header = &response["header"];
        let found = describe_ids(&text(&header["cluster_id"]), &text(&header["member_id"]), members);
        let members = (1..=self.spec.members).map(|member| format!("{} has {member}", name(member)));
        let expected = describe_ids(&CLUSTER_ID.to_string(), &machine.node().to_string(), members);
        if found == expected { Ok(()) } else { Err(format!("reports {found}; etcd had {expected}")) }
    }
}

impl Launcher for MigrationRun {
    fn prepare<'a>(
        &'a self,
        machine: u32,
        platform: &'a SimPlatform,
        config: &'a mut NodeConfig,
    ) -> BoxFuture<'a, Result<(), StartError>> {
        Box::pin(async move {
            lock(&self.seals).remove(&machine);
            list_as_kubeadm(config, machine);
            let seal = MIGRATION.prepare(&DynDisk::new(platform.disk().clone()), config).await?;
            // A start completes a seal that was interrupted.
            self.seal_times.observe(self.machine(machine));
            if let Some(seal) = seal {
                lock(&self.seals).insert(machine, self.seal_times.observing(seal, self.machine(machine).clone()));
            }
            Ok(())
        })
    }

    /// The server must respond to its peers and act on a lease that is due, even if no client reaches it.
    fn start(&self, machine: u32, node: &Node<SimPlatform>) {
        let seal = lock(&self.seals).remove(&machine);
        let mut server = Server::with_seal(node.clone(), self.setup.clone(), seal);
        if !self.spec.has(Variant::Backup) {
            server.etcd_ids = Some(PublicIds { cluster: CLUSTER_ID, member: machine.into() });
            let mut converted = lock(&self.converted);
            *converted = converted.take().or_else(|| initial_rows(node));
        }
        server.start_tasks();
        lock(&self.servers).insert(machine, server);
    }

    fn finish(&self, machines: Vec<u32>) -> BoxFuture<'_, Result<(), Violation>> {
        // Corruption that no read has found yet may stop a node at any time.
        let machines = machines.into_iter().map(|number| self.machine(number).clone());
        *lock(&self.recovered) = machines.filter(|machine| machine.drive().corruptions().is_empty()).collect();
        Box::pin(async move {
            for machine in &self.recovered() {
                if !self.spec.has(Variant::Backup) {
                    self.check_etcd_member(machine).await?;
                } else if !wait_until(|| !backup::has_copy(machine)).await {
                    let what = format!("n{} still has its copy {WAIT_MAX:?} after the recovery", machine.node());
                    return Err(Violation::new(REMOVES_BACKUP, what, []));
                }
            }
            Ok(())
        })
    }
}

impl SealTimes {
    fn observe(&self, machine: &Machine) {
        if is_sealed(machine) {
            lock(&self.0).entry(machine.node()).or_insert_with(global_now);
        }
    }

    /// The same seal, which also records its effect.
    fn observing(&self, seal: EtcdSeal, machine: Machine) -> EtcdSeal {
        let times = self.clone();
        Arc::new(move || {
            let sealed = seal();
            let times = times.clone();
            let machine = machine.clone();
            Box::pin(async move {
                let result = sealed.await;
                times.observe(&machine);
                result
            })
        })
    }
}

/// The rows of a node that has installed the cluster's data, which has the term 0, and has applied nothing since.
fn initial_rows(node: &Node<SimPlatform>) -> Option<BTreeMap<Bytes, Bytes>> {
    let view = node.store().view();
    view.applied().filter(|applied| applied.term == 0)?;
    let mut rows = BTreeMap::new();
    view.range(Bound::Unbounded, Bound::Unbounded, &mut |key, value| {
        rows.insert(key.clone(), value.clone());
        true
    });
    Some(rows)
}

fn describe_ids(cluster: &str, member: &str, members: impl Iterator<Item = String>) -> String {
    format!("the cluster id {cluster} and the member id {member} ({})", members.collect::<Vec<_>>().join(", "))
}
