//! A bucket in memory that is slow, has outages, fails, and loses responses until the run heals.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use openraft_rt::AsyncRuntime;
use quorate::inside::{Bucket, ListedObject, ListingPage, ObjectBody, lock};
use quorate_core::archive::{LogName, ObjectName, Point, TimelineId};
use quorate_sim::SplitMix;
use quorate_sim::plan::RunPlan;
use quorate_sim::platform::{SimRuntime, global_now};

/// A request that the client has given up may still arrive this much later.
const LATE_NS_MAX: u64 = 3_000_000_000;

#[derive(Clone)]
pub(in crate::workload) struct SimBucket(Arc<Mutex<BucketState>>);

pub(super) struct BucketState {
    pub(super) objects: BTreeMap<String, Bytes>,
    /// Every change, in order.
    pub(super) changes: Vec<Change>,
    /// Whether the bucket has an object of a history that the cluster has lost in a rollback of its disks.
    pub(super) is_rolled_back: bool,
    /// The last index of that object, until the name of its timeline is known.
    lost_history: Option<u64>,
    /// The requests that take effect after their clients have seen an error.
    late: Vec<Change>,
    faults: Faults,
    rng: SplitMix,
}

/// An upload, or with no content a deletion.
#[derive(Clone)]
pub(super) struct Change {
    pub(super) at_ns: u64,
    pub(super) name: String,
    pub(super) content: Option<Bytes>,
}

struct Faults {
    heal_ns: u64,
    outage_ns: Range<u64>,
    latency_us_max: u64,
    failed_per_mille: u32,
    page_objects_max: usize,
    piece_bytes: usize,
}

/// How a request ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Served,
    Refused,
    ResponseLost,
    Late,
}

impl SimBucket {
    pub(super) fn new(plan: &RunPlan) -> Self {
        let mut rng = SplitMix::labelled(plan.seed, "bucket");
        let heal_ns = plan.heal_ms * 1_000_000;
        let outage_start = rng.below(heal_ns.max(1));
        let outage_end = if rng.chance(400) { rng.between(outage_start, heal_ns) } else { outage_start };
        let faults = Faults {
            heal_ns,
            outage_ns: outage_start..outage_end,
            latency_us_max: rng.skewed(1_000, 3_000_000),
            failed_per_mille: [0, 50, 300][rng.below(3) as usize],
            page_objects_max: rng.skewed(1, 1_000) as usize,
            piece_bytes: rng.skewed(100, 100_000) as usize,
        };
        // Either beyond the cluster's log, or an entry that it has with another content. A cluster that starts with
        // existing data has entry 1 only in a snapshot.
        let lost_history = rng.chance(100).then(|| if rng.chance(500) { 1_000_000 } else { 2 });
        Self(Arc::new(Mutex::new(BucketState {
            objects: BTreeMap::new(),
            changes: Vec::new(),
            is_rolled_back: lost_history.is_some(),
            lost_history,
            late: Vec::new(),
            faults,
            rng,
        })))
    }

    /// The state, with all late requests that have arrived.
    pub(super) fn state(&self) -> MutexGuard<'_, BucketState> {
        let mut state = lock(&self.0);
        let now = global_now();
        for change in Vec::from_iter(state.late.extract_if(.., |change| change.at_ns <= now)) {
            state.apply(change.name, change.content);
        }
        state
    }

    /// Drops the requests that have not arrived, so that the content stays as it is.
    pub(super) fn settle(&self) {
        self.state().late.clear();
    }

    async fn delay(&self) {
        let latency = self.state().latency();
        SimRuntime::sleep(latency).await;
    }

    async fn change(self, name: String, content: Option<Bytes>) -> io::Result<()> {
        self.delay().await;
        let fate = {
            let mut state = self.state();
            let fate = state.fate();
            match fate {
                Fate::Served | Fate::ResponseLost => state.apply(name, content),
                Fate::Late => {
                    let at_ns = global_now() + state.rng.below(LATE_NS_MAX);
                    state.late.push(Change { at_ns, name, content });
                }
                Fate::Refused => {}
            }
            fate
        };
        // The client may crash meanwhile.
        self.delay().await;
        fate.result()
    }
}

impl Bucket for SimBucket {
    fn put(&self, name: &str, mut body: ObjectBody) -> BoxFuture<'static, io::Result<()>> {
        let bucket = self.clone();
        let name = name.to_owned();
        Box::pin(async move {
            let mut content = Vec::new();
            while let Some(piece) = body.try_next().await? {
                if content.is_empty() {
                    // The log may be purged, and the store rewritten, before the rest is read.
                    bucket.delay().await;
                }
                content.extend_from_slice(&piece);
            }
            bucket.change(name, Some(content.into())).await
        })
    }

    fn get(&self, name: &str) -> ObjectBody {
        let state = self.state();
        let Some(content) = state.objects.get(name) else {
            return stream::iter([Err(io::ErrorKind::NotFound.into())]).boxed();
        };
        let pieces: Vec<_> =
            content.chunks(state.faults.piece_bytes).map(|piece| Ok(content.slice_ref(piece))).collect();
        stream::iter(pieces).boxed()
    }

    fn list(&self, prefix: &str, after: &str) -> BoxFuture<'static, io::Result<ListingPage>> {
        let bucket = self.clone();
        let prefix = prefix.to_owned();
        let after = after.to_owned();
        Box::pin(async move {
            let page = bucket.state().list(&prefix, after);
            // The page may be outdated when it arrives.
            bucket.delay().await;
            let fate = bucket.state().fate();
            fate.result().map(|()| page)
        })
    }

    fn delete(&self, name: &str) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(self.clone().change(name.to_owned(), None))
    }

    /// Simulated work takes no time, so this stands for it: uploads then pause while writes wait.
    fn take_upload_cpu_time(&self) -> Duration {
        Duration::from_micros(200)
    }
}

impl BucketState {
    fn apply(&mut self, name: String, content: Option<Bytes>) {
        match &content {
            Some(content) => self.objects.insert(name.clone(), content.clone()),
            None => self.objects.remove(&name),
        };
        self.changes.push(Change { at_ns: global_now(), name, content });
    }

    fn list(&mut self, prefix: &str, after: String) -> ListingPage {
        if let Some(timeline) = TimelineId::of(&after)
            && let Some(index) = self.lost_history.take()
        {
            let name = LogName { last: Point { index, ..Point::default() }, first: index, checksum: 0 };
            self.objects.insert(ObjectName::Log(timeline, name).to_string(), Bytes::new());
        }
        let objects = self.objects.range((Excluded(after), Unbounded)).filter(|(name, _)| name.starts_with(prefix));
        let mut objects =
            objects.map(|(name, content)| ListedObject { name: name.clone(), bytes: content.len() as u64 });
        let page = objects.by_ref().take(self.faults.page_objects_max).collect();
        ListingPage { objects: page, is_truncated: objects.next().is_some() }
    }

    fn is_healed(&self) -> bool {
        global_now() >= self.faults.heal_ns
    }

    fn latency(&mut self) -> Duration {
        let latency_us_max = if self.is_healed() { 1_000 } else { self.faults.latency_us_max };
        Duration::from_micros(self.rng.skewed(100, latency_us_max))
    }

    fn fate(&mut self) -> Fate {
        if self.faults.outage_ns.contains(&global_now()) {
            Fate::Refused
        } else if !self.is_healed() && self.rng.chance(self.faults.failed_per_mille) {
            [Fate::Refused, Fate::ResponseLost, Fate::Late][self.rng.below(3) as usize]
        } else {
            Fate::Served
        }
    }
}

impl Fate {
    fn result(self) -> io::Result<()> {
        if self == Self::Served { Ok(()) } else { Err(io::Error::other("the simulated bucket does not respond")) }
    }
}

impl fmt::Debug for SimBucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimBucket")
    }
}
