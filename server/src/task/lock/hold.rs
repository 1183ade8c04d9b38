//! Takes a lock, and proves again and again that it is held.
//!
//! A lease does not end earlier than its time to live after a renewal was *sent*. If the lock has our token after that renewal, it is ours
//! until then, unless somebody takes it away by force.
//!
//! ```text
//! renewal sent                                    SIGTERM       SIGKILL  lease may end
//!      ├────────── tries to renew again ─────────────┼── grace ────┼─margin─┤
//! ```

use std::time::Duration;

use axum::http::Method;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::client::{self, Question};
use crate::task::data::fence::Fence;
use crate::task::data::lease::{self, RENEWALS_PER_TTL};
use crate::task::frame::{AdminError, Cluster, code, tell};

/// So long it takes at most to notice that the lock was taken away, or that a node hangs.
const CHECK_EVERY_MAX: Duration = Duration::from_secs(2);
const GRACE_MAX: Duration = Duration::from_secs(5);
/// Between two attempts that have failed.
const PAUSE: Duration = Duration::from_millis(100);
/// A request that waits for the lock is sent again after this time, and keeps its place.
const REQUEST_LASTS: Duration = Duration::from_secs(24 * 3600);

/// The holder, as a node shows it.
#[derive(Deserialize)]
pub(super) struct Holding {
    #[serde(flatten)]
    pub(super) fence: Fence,
    pub(super) lease: Option<String>,
    pub(super) holder: Option<String>,
}

/// A place in the queue of a lock. It goes with its lease.
#[derive(Clone)]
pub(super) struct Queue {
    cluster: Cluster,
    target: String,
    ttl: Duration,
    /// Empty until one is granted.
    lease: String,
    has_told: bool,
}

/// A lock that was ours at the last proof.
pub(super) struct Held {
    queue: Queue,
    fence: Fence,
    /// When the renewal of that proof was sent.
    proved_at: Instant,
}

impl Queue {
    pub(super) fn new(cluster: Cluster, name: &str, ttl_s: u64) -> Self {
        Self {
            cluster,
            target: format!("/locks/{name}"),
            ttl: Duration::from_secs(ttl_s),
            lease: String::new(),
            has_told: false,
        }
    }

    /// Gets a lease.
    pub(super) async fn enter(&mut self) -> Result<(), AdminError> {
        let lease = lease::grant(&mut self.cluster, self.ttl.as_secs()).await?;
        (self.lease, self.ttl) = (lease.id, Duration::from_secs(lease.ttl));
        Ok(())
    }

    /// Waits for the lock, also while the cluster is down. One that `only_tries` fails in both cases.
    pub(super) async fn take(&mut self, holder: &str, only_tries: bool) -> Result<Held, AdminError> {
        loop {
            let error = match self.attempt(holder, only_tries).await {
                Ok(held) => return Ok(held),
                // The lease has ended, or its place was deleted.
                Err(error) if error.exit_code() == code::NOT_FOUND => {
                    self.leave().await;
                    let Err(error) = self.enter().await else { continue };
                    error
                }
                Err(error) => error,
            };
            if only_tries || !error.is_passing() {
                return Err(error);
            }
            sleep(self.every()).await;
        }
    }

    async fn attempt(&mut self, holder: &str, only_tries: bool) -> Result<Held, AdminError> {
        let mut body = json!({ "lease": self.lease, "holder": holder });
        if only_tries {
            body["wait"] = json!(0);
        }
        let question = Question::once(Method::POST, &self.target).json(body.to_string());
        let fence: Fence = match only_tries {
            true => self.cluster.ask(&question).await.and_then(|answer| self.cluster.parse(&answer.body))?,
            false => self.wait(&question).await?,
        };
        let mut held = Held { queue: self.clone(), fence, proved_at: Instant::now() };
        // The answer may be old: this process may have been paused since.
        loop {
            held.prove().await?;
            if Instant::now() + self.every() < held.doubt_at() {
                return Ok(held);
            }
        }
    }

    /// A node that lets us wait says nothing, just as one that hangs. So the request follows the renewals from node to node.
    async fn wait(&mut self, question: &Question) -> Result<Fence, AdminError> {
        loop {
            let node = self.cluster.node().clone();
            let answer = tokio::select! {
                biased;
                answer = client::ask(&node, question, REQUEST_LASTS) => answer,
                moved = self.renew_until_moved() => {
                    moved?;
                    continue;
                }
            };
            match answer {
                Ok(answer) if answer.is_success() => return self.cluster.parse(&answer.body),
                Ok(answer) if answer.status < 500 && !answer.is_slowed() => return Err(AdminError::from(&answer)),
                _ => self.cluster.next_node(),
            }
            sleep(PAUSE).await;
            self.renew().await?;
        }
    }

    async fn renew_until_moved(&mut self) -> Result<(), AdminError> {
        let node = self.cluster.node().clone();
        while *self.cluster.node() == node {
            sleep(self.every()).await;
            if !std::mem::replace(&mut self.has_told, true) {
                tell("waiting for the lock");
            }
            self.renew().await?;
        }
        Ok(())
    }

    async fn renew(&mut self) -> Result<(), AdminError> {
        let mut hasty = self.cluster.clone().within(self.ttl / 2);
        let renewed = lease::renew(&mut hasty, &self.lease).await;
        self.cluster.follow(&hasty);
        renewed.map(drop)
    }

    /// Releases the lock, or leaves the queue.
    pub(super) async fn leave(&mut self) {
        if self.lease.is_empty() {
            return;
        }
        let mut hasty = self.cluster.clone().within(self.ttl / 2);
        if lease::revoke(&mut hasty, &self.lease).await.is_err_and(|error| error.is_passing()) {
            tell(&format!("cannot release the lock now; it ends with the lease {}", self.lease));
        }
    }

    fn every(&self) -> Duration {
        CHECK_EVERY_MAX.min(self.ttl / RENEWALS_PER_TTL)
    }
}

impl Held {
    pub(super) fn fence(&self) -> &Fence {
        &self.fence
    }

    pub(super) fn lease(&self) -> &str {
        &self.queue.lease
    }

    /// The time that a command has between SIGTERM and SIGKILL.
    pub(super) fn grace(&self) -> Duration {
        GRACE_MAX.min(self.queue.ttl / 5)
    }

    /// When a command has to be killed that is asked to end now. The margin is for clocks that differ in speed, and for the killing.
    pub(super) fn kill_at(&self) -> Instant {
        (self.doubt_at() + self.grace()).min(Instant::now() + self.grace())
    }

    fn doubt_at(&self) -> Instant {
        self.proved_at + (self.queue.ttl - self.queue.ttl / 10 - self.grace())
    }

    /// Keeps the lock for as long as it can. Returns why it cannot.
    pub(super) async fn keep(&mut self) -> String {
        let (mut next, mut why) =
            (self.proved_at + self.queue.every(), "no node has answered, or this process was paused".to_owned());
        loop {
            sleep_until(next.min(self.doubt_at())).await;
            let proof = timeout_at(self.doubt_at(), self.prove()).await;
            match proof {
                Ok(Ok(())) => next = self.proved_at + self.queue.every(),
                Ok(Err(error)) if error.exit_code() == code::NOT_FOUND => return error.to_string(),
                // The certificates of the nodes may be mended in time. A right that was taken away is meant to be gone.
                Ok(Err(error)) if error.is_denial() && error.exit_code() != code::TLS => return error.to_string(),
                Ok(Err(error)) if Instant::now() < self.doubt_at() => {
                    (next, why) = (Instant::now() + PAUSE, error.to_string())
                }
                _ => return format!("its lease was not renewed in time: {why}"),
            }
        }
    }

    /// Whether the lock was held until now. If no node answers, the last proof counts.
    pub(super) async fn confirm(&mut self) -> Result<(), String> {
        let is_proved = Instant::now() < self.doubt_at();
        match self.check().await {
            Err(error) if error.exit_code() == code::NOT_FOUND || !is_proved => Err(error.to_string()),
            _ => Ok(()),
        }
    }

    async fn prove(&mut self) -> Result<(), AdminError> {
        let sent = Instant::now();
        self.queue.renew().await?;
        self.check().await?;
        self.proved_at = sent;
        Ok(())
    }

    /// Fails with [`code::NOT_FOUND`] if another one has the lock, or nobody.
    async fn check(&mut self) -> Result<(), AdminError> {
        #[derive(Deserialize)]
        struct Shown {
            holder: Option<Holding>,
        }
        let Queue { cluster, target, .. } = &mut self.queue;
        let answer = cluster.get(target).await?;
        match cluster.parse::<Shown>(&answer.body)?.holder {
            Some(holding) if holding.fence == self.fence => Ok(()),
            _ => Err(AdminError::new("its key was deleted, or its lease has ended").with_code(code::NOT_FOUND)),
        }
    }
}
