//! Clusters that start with existing data: etcd's directories, or a backup on every member. Processes are killed and
//! lose their power at random times, from the first start until after the first writes.

#[path = "../../../core/kv/tests/history/etcd/fixture.rs"]
mod fixture;

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::stream;
use http_body_util::BodyExt;
use openraft_rt::AsyncRuntime;
use quorate::inside::{DynDisk, Jobs, Platform, discard_data_on, restore_copy_on};
use quorate::{InitialState, NodeConfig};
use quorate_core::disk::{Disk, replace_file};
use quorate_core::{Context, LogId, StateMachine};
use quorate_kv::api::PutRequest;
use quorate_kv::etcd::{Scratch, StateBuilder, is_etcd_snapshot};
use quorate_kv::{Kv, KvCommand, SKIPPED_BY_NEW_CLUSTER};
use quorate_sim::SplitMix;
use quorate_sim::platform::{Machine, SimDisk, SimRuntime, World, WorldConfig, global_now, run, start};
use quorate_store::inside::Migration;
use serde_json::{Value, json};
use tower::ServiceExt;

use self::fixture::{CLUSTER_ID, Rows, WalBuilder, database, put_entry};

const DIR: &str = "/data";
/// A run that takes longer is stuck.
const RUN_NS_MAX: u64 = 300_000_000_000;
const MIGRATION: Migration = Migration { is_enabled: true, wal_dir: None };

#[test]
fn a_migration_loses_no_write_and_seals_before_the_first_new_one() {
    for seed in 0..seeds(60) {
        run(seed, move || migrate(seed));
    }
}

#[test]
fn a_lease_of_etcd_expires_although_nobody_writes() {
    for seed in 0..seeds(4) {
        run(seed, move || expire(seed));
    }
}

#[test]
fn a_backup_on_every_member_forms_one_cluster() {
    for seed in 0..seeds(20) {
        run(seed, move || restore(seed));
    }
}

fn seeds(default: u64) -> u64 {
    std::env::var("MIGRATION_SEEDS").map_or(default, |seeds| seeds.parse().expect("a number"))
}

async fn migrate(seed: u64) {
    let mut cluster = Cluster::new(seed, [3, 3, 5, 1][seed as usize % 4]);
    let mut etcd = Etcd::new(cluster.machines.len());
    etcd.run(&mut cluster).await;
    cluster.start_with_faults().await;
    if cluster.rng.chance(300) {
        // The operator reads from the new cluster, goes back to etcd, and migrates again later.
        cluster.expect_keys(&etcd.keys, 0).await;
        for machine in &cluster.machines {
            machine.power_loss();
        }
        assert_eq!(cluster.sealed(), 0, "seed {seed}: a read has ended the way back");
        etcd.run(&mut cluster).await;
        cluster.start_with_faults().await;
    }
    let mut keys = etcd.keys;
    cluster.write_with_faults(&mut keys, true).await;
    cluster.expect_keys(&keys, 0).await;
    for index in 0..cluster.machines.len() {
        let header = cluster.until_ok(index, "cluster/member/list", json!({})).await["header"].take();
        assert_eq!([&header["cluster_id"], &header["member_id"]], [&CLUSTER_ID.to_string(), &(index + 1).to_string()]);
    }
    while cluster.sealed() < cluster.machines.len() {
        cluster.wait("a member has not sealed etcd's files").await;
    }
    let config = cluster.config(0);
    let wiped = cluster.machines[0].boot(|platform| async move {
        let mut config = config;
        on_disk(platform.disk(), |disk| discard_data_on(disk, Path::new(DIR))).await;
        let seal = MIGRATION.prepare(&DynDisk::new(platform.disk().clone()), &mut config).await;
        (seal.expect("it starts").is_none(), config.initial_data.is_none(), config.initial_state)
    });
    assert_eq!(wiped.await.expect("nothing kills it"), (true, true, InitialState::Existing), "seed {seed}");
}

async fn expire(seed: u64) {
    let mut cluster = Cluster::new(seed, 3);
    Etcd { has_lease: true, ..Etcd::new(3) }.run(&mut cluster).await;
    cluster.start_with_faults().await;
    let has_lease = async || cluster.until_ok(0, "lease/leases", json!({})).await["leases"].is_array();
    assert!(has_lease().await && cluster.sealed() == 0, "seed {seed}: the lease has its full TTL");
    while has_lease().await {
        cluster.wait("the lease does not expire").await;
    }
    assert!(cluster.sealed() >= 2, "seed {seed}: etcd can still get a quorum");
}

async fn restore(seed: u64) {
    let mut cluster = Cluster::new(seed, 3);
    let mut keys = vec!["a".to_owned(), "b".to_owned()];
    let odd = cluster.rng.below(3) as usize;
    for index in 0..3 {
        cluster.restore(index, if index == odd { &keys[..1] } else { &keys }).await;
        cluster.boot(index);
    }
    cluster.until_refused("starts with other data").await;
    cluster.restore(odd, &keys).await;
    cluster.start_with_faults().await;
    let restored = keys.clone();
    cluster.write_with_faults(&mut keys, false).await;
    cluster.expect_keys(&keys, restored.len()).await;
    while cluster.machines.iter().any(|it| it.drive().content(Path::new("/data/restored.backup")).is_some()) {
        cluster.wait("a member still has its copy of the backup").await;
    }
    cluster.restore(odd, &restored).await;
    cluster.boot(odd);
    cluster.until_refused("already belongs to cluster").await;
}

/// What etcd has written to the directories of its members.
struct Etcd {
    wals: Vec<WalBuilder>,
    /// The key that each entry of the last leader puts, after those that bootstrap the cluster.
    keys: Vec<String>,
    term: u64,
    has_lease: bool,
}

impl Etcd {
    fn new(members: usize) -> Self {
        let list: Vec<_> = (0..members).map(|index| (name(index), format!("http://{}", addr(index)))).collect();
        let wals = (1..=members as u64).map(|id| WalBuilder::new(id, &list)).collect();
        Self { wals, keys: Vec::new(), term: 1, has_lease: false }
    }

    /// Runs for two terms. The first leader's last entries are lost. The second leader's reach only some members, and
    /// each database is behind its WAL.
    async fn run(&mut self, cluster: &mut Cluster) {
        let members = self.wals.len();
        let rng = &mut cluster.rng;
        let leader = rng.below(members as u64) as usize;
        let known = self.keys.len();
        let index_of = |entry: usize| (members + 1 + entry) as u64;
        self.term += 2;
        self.keys.extend((0..rng.between(1, 30)).map(|number| format!("etcd-{}-{number}", self.term)));
        for (member, wal) in self.wals.iter_mut().enumerate() {
            for (entry, key) in self.keys[..known].iter().enumerate() {
                wal.entry(self.term - 2, index_of(entry), &put_entry(key, key));
            }
            for lost in known..known + rng.below(40) as usize {
                wal.entry(self.term - 1, index_of(lost), &put_entry("lost", ""));
            }
            // A member that etcd's rollback did not reach could not tell that etcd has run.
            let first = if known == 0 { known } else { known + 1 };
            let len = if member == leader {
                self.keys.len()
            } else {
                rng.between(first as u64, self.keys.len() as u64) as usize
            };
            for (entry, key) in self.keys[..len].iter().enumerate().skip(known) {
                wal.entry(self.term, index_of(entry), &put_entry(key, key));
            }
            let applied = rng.between(0, len as u64) as usize;
            let state = state_of(&self.keys[..applied], self.has_lease);
            let files = wal.with_database(database(&state, index_of(applied) - 1));
            let written = cluster.machines[member].boot(|platform| async move {
                on_disk(platform.disk(), move |disk| {
                    ["snap", "wal"]
                        .iter()
                        .try_for_each(|dir| disk.create_dir_all(&Path::new("/data/member").join(dir)))?;
                    files.iter().try_for_each(|(path, content)| replace_file(disk, &Path::new(DIR).join(path), content))
                })
                .await;
            });
            written.await.expect("nothing kills it");
        }
    }
}

/// A store in which each key was put in a revision of its own, from revision 2 on.
fn state_of(keys: &[String], has_lease: bool) -> Rows {
    let mut state = Rows::new();
    let context = Context::new(LogId::new(1, 1)).as_version(Kv.version());
    let put = |key: &String| PutRequest { key: key.clone().into(), value: key.clone().into(), ..PutRequest::default() };
    let puts = keys.iter().map(|key| KvCommand::Put(put(key).into()));
    let lease = has_lease.then_some(KvCommand::LeaseGrant { id: 1, ttl_s: 20 });
    for command in [KvCommand::Init { cluster: 1 }].into_iter().chain(puts).chain(lease) {
        Kv.apply(&context, &command.encode(), &mut state);
    }
    state
}

/// What a process has become: nothing while it starts, then its router or its error.
type Started = Arc<Mutex<Option<Result<Router, String>>>>;

struct Cluster {
    seed: u64,
    rng: SplitMix,
    machines: Vec<Machine>,
    processes: Vec<Started>,
}

impl Cluster {
    fn new(seed: u64, members: usize) -> Self {
        let world = World::new(WorldConfig { seed, ..WorldConfig::default() });
        let machines = (0..members).map(|index| world.machine(&name(index))).collect();
        let processes = (0..members).map(|_| Started::default()).collect();
        Self { seed, rng: SplitMix::labelled(seed, "migration"), machines, processes }
    }

    /// As kubeadm does, each node lists only itself and the nodes before it.
    fn config(&self, index: usize) -> NodeConfig {
        let mut config = NodeConfig::durable(name(index), DIR).listen(addr(index)).advertise(addr(index));
        config.initial_cluster.members = (0..=index).map(|index| (name(index), vec![addr(index)])).collect();
        config.initial_state = if index == 0 { InitialState::New } else { InitialState::Existing };
        // Small, since a simulated disk is in memory.
        config.reserve_bytes = 1 << 20;
        config.log.options.segment_bytes = 64 << 10;
        config.command_bytes_max = 64 << 10;
        config.transport.append_bytes_max = 64 << 10;
        config.transport.stream_bytes_max = 256 << 10;
        config
    }

    async fn restore(&mut self, index: usize, keys: &[String]) {
        let mut config = self.config(index).bootstrap((0..self.machines.len()).map(|index| (name(index), addr(index))));
        config.initial_state = InitialState::New;
        let mut rows = StateBuilder::new(&Scratch::in_memory());
        let id = keys.len() as u64;
        rows.extend(state_of(keys, false)).expect("it is in memory");
        let backup = stream::iter(rows.finish().expect("it is in memory").into_backup());
        self.machines[index].wipe();
        let restored = self.machines[index].boot(move |on| async move {
            restore_copy_on(&DynDisk::new(on.disk().clone()), &config, id, backup).await
        });
        restored.await.expect("nothing kills it").expect("the disk is empty");
        self.machines[index].power_loss();
    }

    fn boot(&mut self, index: usize) {
        let mut config = self.config(index);
        let started = Started::default();
        self.processes[index] = started.clone();
        drop(self.machines[index].boot(|platform| async move {
            let router = async {
                let seal = MIGRATION.prepare(&DynDisk::new(platform.disk().clone()), &mut config).await?;
                let node = start(platform, config, Arc::new(Kv)).await?;
                let (router, tasks) =
                    quorate_store::api::app_with_seal(node.erase(), Default::default(), Default::default(), seal);
                drop(SimRuntime::spawn(tasks));
                Ok::<_, quorate::StartError>(router)
            };
            let router = router.await.map_err(|error| error.to_string());
            *started.lock().expect("no test has panicked") = Some(router);
        }));
    }

    fn started(&self, index: usize) -> Option<Result<Router, String>> {
        self.processes[index].lock().expect("no test has panicked").clone()
    }

    /// Restarts a process, after a pause on the scale of a sync or of an election.
    async fn fault(&mut self) {
        let us_max = [3_000, 30_000, 300_000][self.rng.below(3) as usize];
        SimRuntime::sleep(Duration::from_micros(self.rng.between(1, us_max))).await;
        let index = self.rng.below(self.machines.len() as u64) as usize;
        if self.rng.chance(700) {
            self.machines[index].power_loss();
        }
        self.boot(index);
    }

    async fn start_with_faults(&mut self) {
        for machine in &self.machines {
            machine.kill();
        }
        for index in 0..self.machines.len() {
            self.boot(index);
        }
        for _ in 0..self.rng.below(12) {
            self.fault().await;
        }
    }

    /// Creates keys through random nodes. Each is retried until it exists.
    async fn write_with_faults(&mut self, keys: &mut Vec<String>, must_seal: bool) {
        for number in 0..3 {
            let key = format!("new-{number}");
            let index = self.rng.below(self.machines.len() as u64) as usize;
            let encoded = STANDARD.encode(&key);
            let create = json!({
                "compare": [{ "key": encoded, "target": "VERSION", "version": 0 }],
                "success": [{ "request_put": { "key": encoded, "value": encoded } }],
            });
            self.until_ok(index, "kv/range", json!({ "key": encoded })).await;
            let first = self.send(index, "kv/txn", &create);
            for _ in 0..self.rng.below(4) {
                self.fault().await;
            }
            if first.await.is_none() {
                self.until_ok(index, "kv/txn", create).await;
            }
            assert!(
                !must_seal || 2 * self.sealed() > self.machines.len(),
                "seed {}: etcd can still get a quorum",
                self.seed
            );
            keys.push(key);
        }
    }

    /// Every node has exactly these keys, each from its own revision. Those after `restored` follow the jump.
    async fn expect_keys(&self, keys: &[String], restored: usize) {
        let jump = |at| if restored > 0 && at >= restored { SKIPPED_BY_NEW_CLUSTER } else { 0 };
        let expected = keys
            .iter()
            .enumerate()
            .map(|(at, key)| json!([STANDARD.encode(key), (at as u64 + 2 + jump(at)).to_string()]));
        let expected: Vec<_> = expected.collect();
        for index in 0..self.machines.len() {
            let all = json!({ "key": "AA==", "range_end": "AA==", "sort_order": "ASCEND", "sort_target": "MOD" });
            let response = self.until_ok(index, "kv/range", all).await;
            let found =
                response["kvs"].as_array().into_iter().flatten().map(|kv| json!([kv["value"], kv["mod_revision"]]));
            assert_eq!(found.collect::<Vec<_>>(), expected, "seed {}: {}", self.seed, name(index));
        }
    }

    /// The members on which etcd would not start after a power loss.
    fn sealed(&self) -> usize {
        let is_marker =
            |(path, content): &(std::path::PathBuf, Vec<u8>)| path.ends_with("snap/db") && !is_etcd_snapshot(content);
        self.machines.iter().filter(|machine| machine.drive().durable().iter().any(is_marker)).count()
    }

    async fn until_refused(&self, why: &str) {
        let results = || (0..self.machines.len()).filter_map(|index| self.started(index));
        while !results().any(|result| result.is_err_and(|error| error.contains(why))) {
            self.wait(why).await;
        }
    }

    async fn until_ok(&self, index: usize, path: &str, request: Value) -> Value {
        loop {
            match self.send(index, path, &request).await {
                Some(response) => return response,
                None => {
                    self.wait(&format!(
                        "{} does not serve {path}: {:?}",
                        name(index),
                        self.started(index).map(Result::err)
                    ))
                    .await
                }
            }
        }
    }

    /// Sends a request at once. The result is its response, if it succeeds.
    fn send(&self, index: usize, path: &str, request: &Value) -> impl Future<Output = Option<Value>> + use<> {
        let request = Request::post(format!("/v3/{path}")).body(Body::from(request.to_string())).expect("it is valid");
        let sent = self.started(index).and_then(Result::ok).and_then(|router| {
            self.machines[index].spawn(async move {
                let response = router.oneshot(request).await.ok().filter(|response| response.status().is_success())?;
                serde_json::from_slice(&response.into_body().collect().await.ok()?.to_bytes()).ok()
            })
        });
        async move { sent?.await.ok()? }
    }

    async fn wait(&self, why: &str) {
        assert!(global_now() < RUN_NS_MAX, "seed {}: {why}", self.seed);
        SimRuntime::sleep(Duration::from_millis(50)).await;
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for machine in &self.machines {
            machine.kill();
        }
    }
}

async fn on_disk(disk: &SimDisk, job: impl FnOnce(&DynDisk) -> std::io::Result<()> + Send + 'static) {
    Jobs::start(&DynDisk::new(disk.clone()), "test").run(job).await.expect("it runs").expect("the disk has no faults");
}

fn name(index: usize) -> String {
    format!("n{index}")
}

fn addr(index: usize) -> String {
    format!("n{index}:2380")
}
