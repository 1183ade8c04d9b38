//! Acquires a lock and periodically verifies that it is still held.
//!
//! A lease lasts at least its TTL from the time a renewal was *sent*. If the lock has our fencing token after that
//! renewal, it is ours until then, unless it is released by force.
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

use crate::cli::commands::kv::fence::FencingToken;
use crate::cli::commands::kv::lease::{self, RENEWALS_PER_TTL};
use crate::cli::common::{AdminError, ClusterClient, CmdResult, code, eprint_line};
use crate::client::{self, RestRequest};

/// The longest time to detect that the lock was taken away or that a node hangs.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(2);
const GRACE_MAX: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// A waiting request is sent again after this time, and keeps its queue position.
const WAIT_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// The response of `GET /locks/NAME`.
#[derive(Deserialize)]
pub(super) struct LockJson {
    pub(super) holder: Option<HolderInfo>,
    pub(super) waiting: u64,
}

/// The holder of a lock, as a node reports it.
#[derive(Deserialize)]
pub(super) struct HolderInfo {
    #[serde(flatten)]
    pub(super) fence: FencingToken,
    pub(super) lease: Option<String>,
    pub(super) holder: Option<String>,
}

/// A position in a lock's queue, tied to a lease.
#[derive(Clone)]
pub(super) struct LockSession {
    cluster: ClusterClient,
    target: String,
    ttl: Duration,
    /// Empty until a lease is granted.
    lease: String,
    has_warned: bool,
}

/// A lock that was held at the last verification.
pub(super) struct HeldLock {
    session: LockSession,
    fence: FencingToken,
    /// When the renewal of that verification was sent.
    verified_at: Instant,
}

impl LockSession {
    pub(super) fn new(cluster: ClusterClient, name: &str, ttl_s: u64) -> Self {
        let target = format!("/locks/{name}");
        Self { cluster, target, ttl: Duration::from_secs(ttl_s), lease: String::new(), has_warned: false }
    }

    pub(super) async fn grant_lease(&mut self) -> CmdResult<()> {
        let lease = lease::grant(&mut self.cluster, self.ttl.as_secs()).await?;
        self.lease = lease.id;
        self.ttl = Duration::from_secs(lease.ttl);
        Ok(())
    }

    /// Waits for the lock, even while the cluster is down. With `no_wait`, fails in both cases.
    pub(super) async fn acquire(&mut self, holder: &str, no_wait: bool) -> CmdResult<HeldLock> {
        loop {
            let error = match self.attempt(holder, no_wait).await {
                Ok(held) => return Ok(held),
                // The lease ended, or the queue entry was deleted.
                Err(error) if error.is_not_found() => {
                    self.release().await;
                    let Err(error) = self.grant_lease().await else { continue };
                    error
                }
                Err(error) => error,
            };
            if no_wait || !error.is_transient() {
                return Err(error);
            }
            sleep(self.renew_interval()).await;
        }
    }

    async fn attempt(&mut self, holder: &str, no_wait: bool) -> CmdResult<HeldLock> {
        let mut body = json!({ "lease": self.lease, "holder": holder });
        if no_wait {
            body["wait"] = json!(0);
        }
        let request = RestRequest::idempotent(Method::POST, &self.target).json(body.to_string());
        let fence = if no_wait { self.cluster.fetch(&request).await? } else { self.wait(&request).await? };
        let mut held = HeldLock { session: self.clone(), fence, verified_at: Instant::now() };
        // The response may be stale: this process may have been paused.
        loop {
            held.verify().await?;
            if Instant::now() + self.renew_interval() < held.valid_until() {
                return Ok(held);
            }
        }
    }

    /// A waiting request is as silent as a hung node, so it follows the renewals from node to node.
    async fn wait(&mut self, request: &RestRequest) -> CmdResult<FencingToken> {
        loop {
            let node = self.cluster.node().clone();
            let response = tokio::select! {
                biased;
                response = client::send(&node, request, WAIT_TIMEOUT) => response,
                moved = self.renew_until_moved() => {
                    moved?;
                    continue;
                }
            };
            match response {
                Ok(response) if response.is_success() => return self.cluster.parse(&response.body),
                Ok(response) if response.status < 500 && !response.is_throttled() => {
                    return Err(AdminError::from(&response));
                }
                _ => self.cluster.next_node(),
            }
            sleep(RETRY_DELAY).await;
            self.renew().await?;
        }
    }

    async fn renew_until_moved(&mut self) -> CmdResult<()> {
        let node = self.cluster.node().clone();
        while *self.cluster.node() == node {
            sleep(self.renew_interval()).await;
            if !std::mem::replace(&mut self.has_warned, true) {
                eprint_line("waiting for the lock");
            }
            self.renew().await?;
        }
        Ok(())
    }

    async fn renew(&mut self) -> CmdResult<()> {
        let mut client = self.cluster.clone().with_timeout(self.ttl / 2);
        let renewed = lease::renew(&mut client, &self.lease).await;
        self.cluster.adopt_node(&client);
        renewed.map(drop)
    }

    /// Releases the lock, or leaves the queue.
    pub(super) async fn release(&mut self) {
        if self.lease.is_empty() {
            return;
        }
        let mut client = self.cluster.clone().with_timeout(self.ttl / 2);
        if lease::revoke(&mut client, &self.lease).await.is_err_and(|error| error.is_transient()) {
            eprint_line(&format!("cannot release the lock now; it ends with the lease {}", self.lease));
        }
    }

    fn renew_interval(&self) -> Duration {
        CHECK_INTERVAL_MAX.min(self.ttl / RENEWALS_PER_TTL)
    }
}

impl HeldLock {
    pub(super) fn fence(&self) -> &FencingToken {
        &self.fence
    }

    pub(super) fn lease(&self) -> &str {
        &self.session.lease
    }

    /// The time between SIGTERM and SIGKILL.
    pub(super) fn grace(&self) -> Duration {
        GRACE_MAX.min(self.session.ttl / 5)
    }

    /// The SIGKILL deadline for a command that gets SIGTERM now. The margin covers clock drift and the kill itself.
    pub(super) fn kill_at(&self) -> Instant {
        (self.valid_until() + self.grace()).min(Instant::now() + self.grace())
    }

    fn valid_until(&self) -> Instant {
        self.verified_at + (self.session.ttl - self.session.ttl / 10 - self.grace())
    }

    /// Keeps the lock as long as possible. Returns why it was lost.
    pub(super) async fn keep_alive(&mut self) -> String {
        let mut next = self.verified_at + self.session.renew_interval();
        let mut why = "no node responded, or this process was paused".to_owned();
        loop {
            sleep_until(next.min(self.valid_until())).await;
            match timeout_at(self.valid_until(), self.verify()).await {
                Ok(Ok(())) => next = self.verified_at + self.session.renew_interval(),
                Ok(Err(error)) if error.is_not_found() => return error.to_string(),
                // Node certificates may be repaired in time. A revoked permission is final.
                Ok(Err(error)) if error.is_auth_failure() && error.exit_code() != code::TLS => {
                    return error.to_string();
                }
                Ok(Err(error)) if Instant::now() < self.valid_until() => {
                    next = Instant::now() + RETRY_DELAY;
                    why = error.to_string();
                }
                _ => return format!("its lease was not renewed in time: {why}"),
            }
        }
    }

    /// Checks that the lock was held until now. If no node responds, the last verification counts.
    pub(super) async fn confirm(&mut self) -> Result<(), String> {
        let is_valid = Instant::now() < self.valid_until();
        match self.check().await {
            Err(error) if error.is_not_found() || !is_valid => Err(error.to_string()),
            _ => Ok(()),
        }
    }

    async fn verify(&mut self) -> CmdResult<()> {
        let sent = Instant::now();
        self.session.renew().await?;
        self.check().await?;
        self.verified_at = sent;
        Ok(())
    }

    /// Fails with [`code::NOT_FOUND`] if the lock is free or has another holder.
    async fn check(&mut self) -> CmdResult<()> {
        let LockSession { cluster, target, .. } = &mut self.session;
        match cluster.fetch::<LockJson>(&RestRequest::get(target.as_str())).await?.holder {
            Some(info) if info.fence == self.fence => Ok(()),
            _ => Err(AdminError::new("its key was deleted, or its lease has ended").with_code(code::NOT_FOUND)),
        }
    }
}
