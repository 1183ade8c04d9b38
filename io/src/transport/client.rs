//! The client side of the peer transport: a connection pool that dials on demand.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::stream::{FuturesUnordered, Stream, StreamExt};
use openraft_rt::{AsyncRuntime, Instant};
use quorate_core::wire::{AppendRequest, PullProgress, Purpose, Request, Response, ResponseEnvelope};
use quorate_core::{LogId, NodeId, probe};
use rand::Rng;

use super::append::AppendStream;
use super::config::{TransportConfig, ms};
use super::connection::PeerConnection;
use super::dial::Dialler;
use super::handshake::SharedIdentity;
use super::resolver::Resolver;
use super::snapshot::{PullStream, SnapshotStream};
use super::{CallError, NotSentReason};
use crate::platform::net::Net;
use crate::platform::{DynPlatform, Moment, Runtime};
use crate::sync::lock;
use crate::tuning::node::PEERS;

/// A peer to reach, and its addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTarget {
    /// The expected node; `None` accepts any node at the address.
    pub node: Option<NodeId>,
    /// `host:port` addresses, in order of preference.
    pub addrs: Vec<String>,
}

/// Identifies a peer by its id if that is known, otherwise by its first address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PeerKey {
    Node(NodeId, Purpose),
    Address(String, Purpose),
}

/// Additional addresses of peers. A wrong hint is harmless, because the handshake checks the node id.
#[derive(Default)]
struct AddressHints {
    /// Newest first.
    by_node: BTreeMap<NodeId, Vec<String>>,
    /// Addresses to try for any peer.
    anywhere: Vec<String>,
}

/// Sends requests and streams to peers. Clones share the connections; dropping the last clone closes them.
#[derive(Clone)]
pub struct PeerClient(Arc<PeerClientInner>);

struct PeerClientInner {
    platform: DynPlatform,
    dialler: Arc<Dialler>,
    slots: Mutex<BTreeMap<PeerKey, Arc<PeerSlot>>>,
    hints: Mutex<AddressHints>,
    stopped: Arc<AtomicBool>,
}

/// The state of the connection to one peer.
struct PeerSlot {
    purpose: Purpose,
    state: Mutex<SlotState>,
    stopped: Arc<AtomicBool>,
}

struct SlotState {
    phase: DialState,
    /// Consecutive failed dials.
    failures: u32,
    /// The address of the last successful dial.
    last_addr: Option<String>,
    /// Addresses that led to an unhelpful node; they are tried last.
    avoided: BTreeSet<String>,
}

type Connected = Result<Arc<PeerConnection>, CallError>;
type DialWaiter = oneshot::Sender<Result<Arc<PeerConnection>, NotSentReason>>;

enum DialState {
    /// No call has needed a connection yet.
    Idle,
    /// A task is dialling; these callers wait for it.
    Dialling(Vec<DialWaiter>),
    /// Connected, unless the connection has broken since.
    Up(Arc<PeerConnection>),
    /// The last dial failed; all calls fail immediately until this time.
    Backoff(Moment, NotSentReason),
}

impl Drop for PeerClientInner {
    fn drop(&mut self) {
        self.stop();
    }
}

impl PeerClientInner {
    fn stop(&self) {
        self.stopped.store(true, Ordering::SeqCst);
        let slots = std::mem::take(&mut *lock(&self.slots));
        for slot in slots.into_values() {
            slot.close("transport is shut down");
        }
    }
}

impl PeerClient {
    /// Creates a client without dialling.
    pub fn new(platform: DynPlatform, identity: SharedIdentity, config: TransportConfig) -> Self {
        let net = platform.net().clone();
        let resolver = Resolver::new(platform.clone());
        let dialler = Arc::new(Dialler { net, resolver, identity, config });
        Self(Arc::new(PeerClientInner {
            platform,
            dialler,
            slots: Mutex::default(),
            hints: Mutex::default(),
            stopped: Arc::default(),
        }))
    }

    /// Adds addresses to try for a peer, or for any peer if `node` is `None`.
    pub fn add_hint(&self, node: Option<NodeId>, addrs: &[String]) {
        let mut hints = lock(&self.0.hints);
        let hints = &mut *hints;
        let known = node.map_or(&mut hints.anywhere, |node| hints.by_node.entry(node).or_default());
        let mut merged = addrs.to_vec();
        merged.extend(known.drain(..).filter(|addr| !addrs.contains(addr)));
        let kept = PEERS.hints_max.get().max(addrs.len());
        PEERS.hints_max.record(merged.len() > kept);
        merged.truncate(kept);
        *known = merged;
    }

    /// The addresses to dial, in order.
    pub(crate) fn addrs(&self, target: &PeerTarget) -> Vec<String> {
        let mut addrs = self.own_addrs(target);
        if target.node.is_some() {
            let hints = lock(&self.0.hints);
            let more: Vec<String> = hints.anywhere.iter().filter(|addr| !addrs.contains(addr)).cloned().collect();
            addrs.extend(more);
        }
        addrs
    }

    /// Like [`addrs`](Self::addrs), without the hints for any peer.
    pub(crate) fn own_addrs(&self, target: &PeerTarget) -> Vec<String> {
        let mut addrs = target.addrs.clone();
        let hints = lock(&self.0.hints);
        for addr in target.node.iter().flat_map(|node| hints.by_node.get(node)).flatten() {
            if !addrs.contains(addr) {
                addrs.push(addr.clone());
            }
        }
        addrs
    }

    /// The limits and timeouts in effect.
    pub fn config(&self) -> &TransportConfig {
        &self.0.dialler.config
    }

    /// This node's identity.
    pub fn identity(&self) -> &SharedIdentity {
        &self.0.dialler.identity
    }

    /// Sends a request over the control connection and waits at most `timeout` for its response, dialling included.
    ///
    /// # Errors
    /// [`CallError`] tells whether the peer may have received the request.
    pub async fn call(&self, target: &PeerTarget, request: &Request, timeout: Duration) -> Result<Response, CallError> {
        self.request(target, request, timeout).await.map(|response| response.response)
    }

    /// Like [`PeerClient::call`], but returns the whole response envelope.
    ///
    /// # Errors
    /// See [`PeerClient::call`].
    pub async fn request(
        &self,
        target: &PeerTarget,
        request: &Request,
        timeout: Duration,
    ) -> Result<ResponseEnvelope, CallError> {
        let start = Moment::now();
        let connection = self.connection(target, Purpose::Control, timeout).await?;
        let response = connection.call(request, timeout.saturating_sub(start.elapsed())).await;
        response.inspect_err(|_| self.count_failure(target))
    }

    /// Opens an append stream on the control connection. `timeout` limits dialling; for responses see
    /// [`TransportConfig::append_idle_ms`]. Dropping the stream ends it on the peer.
    ///
    /// # Errors
    /// No connection could be established.
    pub(crate) async fn open_append_stream<S: Stream<Item = AppendRequest> + Send + Unpin>(
        &self,
        target: &PeerTarget,
        input: S,
        timeout: Duration,
    ) -> Result<AppendStream<S>, CallError> {
        let connection = self.connection(target, Purpose::Control, timeout).await?;
        Ok(AppendStream::new(connection.open_stream()?, input, self.config()))
    }

    /// Opens a stream for one snapshot over the bulk connection. Dropping it abandons the snapshot on the peer.
    ///
    /// # Errors
    /// No connection could be established.
    pub(crate) async fn open_snapshot_stream(
        &self,
        target: &PeerTarget,
        timeout: Duration,
    ) -> Result<SnapshotStream, CallError> {
        let connection = self.connection(target, Purpose::Bulk, timeout).await?;
        Ok(SnapshotStream::new(connection.open_stream()?, self.config()))
    }

    /// Pulls the peer's newest snapshot over the bulk connection, unless it is older than `at_least`. With `resume`,
    /// pulls the rest of that snapshot if the peer still has it. Dropping the stream ends it on the peer.
    ///
    /// # Errors
    /// No connection could be established.
    pub(crate) async fn open_pull_stream(
        &self,
        target: &PeerTarget,
        at_least: LogId,
        resume: Option<PullProgress>,
        timeout: Duration,
    ) -> Result<PullStream, CallError> {
        let connection = self.connection(target, Purpose::Bulk, timeout).await?;
        PullStream::begin(connection.open_stream()?, self.config(), at_least, resume)
    }

    /// Whether any of these peers reports within `timeout` that this node was removed. Only a handshake tells, so the
    /// client must not be connected yet.
    pub(crate) async fn is_reported_removed(&self, peers: &[PeerTarget], timeout: Duration) -> bool {
        let dials: FuturesUnordered<_> =
            peers.iter().map(|peer| self.connection(peer, Purpose::Bulk, timeout)).collect();
        dials.any(|dialled| std::future::ready(dialled.is_err_and(|error| error.is_removal()))).await
    }

    /// Closes the connections to a node that is no longer a member, and forgets it.
    pub fn forget(&self, node: NodeId) {
        for purpose in [Purpose::Control, Purpose::Bulk] {
            let slot = lock(&self.0.slots).remove(&PeerKey::Node(node, purpose));
            if let Some(slot) = slot {
                slot.close("the peer was forgotten");
            }
        }
        self.identity().known().forget(node);
    }

    /// Closes the connections to a node whose process has been replaced.
    pub fn disconnect(&self, node: NodeId) {
        for purpose in [Purpose::Control, Purpose::Bulk] {
            let slot = lock(&self.0.slots).get(&PeerKey::Node(node, purpose)).cloned();
            if let Some(slot) = slot {
                slot.close("another process of the peer has started");
            }
        }
    }

    /// Marks the node behind this name as unhelpful. The next call tries the name's other addresses first, if any.
    pub(crate) fn avoid_last_addr(&self, target: &PeerTarget) {
        let known =
            target.addrs.iter().filter_map(|addr| self.0.dialler.resolver.cached(addr)).map(|known| known.len());
        let has_others = known.sum::<usize>() > 1;
        if let Some(slot) = self.slot(target, Purpose::Control).ok().filter(|_| has_others) {
            {
                let mut state = lock(&slot.state);
                let at = state.last_addr.take();
                state.avoided.extend(at);
            }
            slot.close("trying another address");
        }
    }

    /// Whether all addresses of a peer refuse connections: the hosts are up, but no process listens.
    pub(crate) async fn refuses_connections(&self, target: &PeerTarget) -> bool {
        let Dialler { net, resolver, config, .. } = &*self.0.dialler;
        let within = ms(config.connect_ms);
        // Exclude the hints for any peer: other nodes listen there.
        let names = self.own_addrs(target);
        for name in &names {
            let known = match resolver.cached(name) {
                Some(known) => known,
                None => match Runtime::timeout(within, resolver.resolve(name)).await {
                    Ok(found) => found.unwrap_or_default(),
                    Err(_) => return false,
                },
            };
            for addr in &known {
                match Runtime::timeout(within, net.connect(addr)).await {
                    Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {}
                    _ => return false,
                }
            }
            if known.is_empty() {
                return false;
            }
        }
        !names.is_empty()
    }

    /// Closes all connections and ends their tasks. Requests in flight have unknown outcomes; later ones are not sent.
    pub fn shutdown(&self) {
        self.0.stop();
    }

    fn count_failure(&self, target: &PeerTarget) {
        if let Some(node) = target.node {
            self.identity().traffic().of(node).failures.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the connection to a peer, dialling if necessary. A failure counts in the peer's metrics.
    async fn connection(&self, target: &PeerTarget, purpose: Purpose, timeout: Duration) -> Connected {
        self.try_connect(target, purpose, timeout).await.inspect_err(|_| self.count_failure(target))
    }

    async fn try_connect(&self, target: &PeerTarget, purpose: Purpose, timeout: Duration) -> Connected {
        let waiting = {
            let slot = self.slot(target, purpose)?;
            let mut state = lock(&slot.state);
            if let DialState::Up(connection) = &state.phase
                && !connection.is_down()
            {
                // The member at this address may have been removed since the handshake; the node there must learn that.
                let has_wanted = || target.node.is_none() && self.identity().wanted(None, &target.addrs).is_some();
                let is_current = connection.sent_wanted || !has_wanted();
                if connection.local_cluster == self.identity().cluster() && is_current {
                    return Ok(connection.clone());
                }
                probe!("transport: a connection is replaced because its handshake is out of date");
                // The peer authorizes requests by the handshake, so a new handshake is needed.
                connection.close("the handshake is out of date");
            }
            let (sender, receiver) = oneshot::channel();
            match &mut state.phase {
                DialState::Backoff(until, e) if Moment::now() < *until => {
                    probe!("transport: a call fails during the backoff after a dial");
                    return Err(CallError::NotSent(e.clone()));
                }
                DialState::Dialling(waiters) => {
                    waiters.retain(|waiter| !waiter.is_canceled());
                    waiters.push(sender);
                }
                phase => {
                    *phase = DialState::Dialling(vec![sender]);
                    drop(state);
                    let to = PeerTarget { node: target.node, addrs: self.addrs(target) };
                    self.0.platform.spawn(slot.dial(self.0.dialler.clone(), to));
                }
            }
            receiver
        };
        match Runtime::timeout(timeout, waiting).await {
            Ok(Ok(result)) => result.map_err(CallError::NotSent),
            Ok(Err(oneshot::Canceled)) => Err(CallError::NotSent(NotSentReason::Stopped)),
            Err(_) => Err(CallError::NotSent(NotSentReason::Timeout)),
        }
    }

    fn slot(&self, target: &PeerTarget, purpose: Purpose) -> Result<Arc<PeerSlot>, CallError> {
        let key = match (target.node, target.addrs.first()) {
            (Some(node), _) => PeerKey::Node(node, purpose),
            (None, Some(addr)) => PeerKey::Address(addr.clone(), purpose),
            (None, None) => {
                return Err(CallError::NotSent(NotSentReason::Unreachable("no address is known".to_owned())));
            }
        };
        let mut slots = lock(&self.0.slots);
        if self.0.stopped.load(Ordering::SeqCst) {
            return Err(CallError::NotSent(NotSentReason::Stopped));
        }
        let slot = slots.entry(key).or_insert_with(|| {
            let state = SlotState { phase: DialState::Idle, failures: 0, last_addr: None, avoided: BTreeSet::new() };
            Arc::new(PeerSlot { purpose, state: Mutex::new(state), stopped: self.0.stopped.clone() })
        });
        Ok(slot.clone())
    }
}

impl PeerSlot {
    /// Closes the connection and fails the callers that wait for one.
    fn close(&self, reason: &str) {
        let phase = std::mem::replace(&mut lock(&self.state).phase, DialState::Idle);
        if let DialState::Up(connection) = phase {
            connection.close(reason);
        }
    }

    /// Dials the peer and sends the result to all waiting callers.
    async fn dial(self: Arc<Self>, dialler: Arc<Dialler>, to: PeerTarget) {
        let avoided = lock(&self.state).avoided.clone();
        let connection = dialler.dial(&to, self.purpose, &avoided).await.map(|(addr, dialled)| {
            let mut state = lock(&self.state);
            if avoided.contains(&addr) {
                // No better node was found. The next dial tries all addresses again.
                state.avoided.clear();
            }
            state.last_addr = Some(addr);
            drop(state);
            PeerConnection::start(dialled, &dialler.config)
        });
        self.finish_dial(connection, &dialler.config);
    }

    fn finish_dial(&self, result: Result<Arc<PeerConnection>, NotSentReason>, config: &TransportConfig) {
        let mut state = lock(&self.state);
        let DialState::Dialling(waiters) = &mut state.phase else {
            // Closed meanwhile: no caller waits.
            if let Ok(connection) = result {
                connection.close("no longer needed");
            }
            return;
        };
        let waiters = std::mem::take(waiters);
        match &result {
            Ok(connection) if self.stopped.load(Ordering::SeqCst) => {
                connection.close("transport is shut down");
                state.phase = DialState::Idle;
            }
            Ok(connection) => {
                state.failures = 0;
                state.phase = DialState::Up(connection.clone());
            }
            Err(e) => {
                let doubled = config.backoff_min_ms.saturating_mul(1 << state.failures.min(20));
                probe!("transport: the dial backoff reaches its maximum", doubled >= config.backoff_max_ms);
                let delay_us = 1000 * doubled.min(config.backoff_max_ms);
                let jitter_us = Runtime::thread_rng().next_u64() % (delay_us / 2 + 1);
                let until = Moment::now() + Duration::from_micros(delay_us - jitter_us);
                state.failures = state.failures.saturating_add(1);
                state.phase = DialState::Backoff(until, e.clone());
            }
        }
        drop(state);
        for waiter in waiters {
            // The caller may have stopped waiting.
            let _ = waiter.send(result.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::PeerIdentity;

    impl PeerClient {
        /// The identity from the peer's handshake, if a control connection is up.
        pub(in crate::transport) fn peer_identity(&self, node: NodeId) -> Option<PeerIdentity> {
            let slot = lock(&self.0.slots).get(&PeerKey::Node(node, Purpose::Control)).cloned()?;
            match &lock(&slot.state).phase {
                DialState::Up(connection) if !connection.is_down() => Some(connection.peer.clone()),
                _ => None,
            }
        }
    }
}
