//! Dials a peer: tries all of its addresses until the expected node responds.
//!
//! A name may resolve to a black-holed address next to a working one, or to all nodes of a cluster including this one,
//! or take seconds to resolve. So attempts are staggered (RFC 8305, "Happy Eyeballs"): the next starts when the
//! previous one fails or takes too long, and the first handshake with the expected node wins.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use openraft_rt::{AsyncRuntime, Select3};
use quorate_core::probe;
use quorate_core::wire::{HandshakeError, Purpose, RejectCode};

use super::config::{TransportConfig, ms};
use super::handshake::{DialledConnection, SharedIdentity, handshake};
use super::resolver::Resolver;
use super::{NotSentReason, PeerTarget};
use crate::platform::net::Net;
use crate::platform::{DynNet, Runtime};
use crate::tuning::node::DIAL;

/// The shared state for dialling.
pub(super) struct Dialler {
    pub(super) net: DynNet,
    pub(super) resolver: Resolver,
    pub(super) identity: SharedIdentity,
    pub(super) config: TransportConfig,
}

type DialOutcome = (String, Result<DialledConnection, NotSentReason>);

/// The addresses still to try, in order of preference.
#[derive(Default)]
struct DialQueue {
    /// Ordered by whether the address is avoided, then by the position of its name, then by its position in that name.
    order: BTreeMap<(bool, usize, usize), String>,
    /// An address is tried once; with TLS once per name, because the certificate may cover only one of the names.
    seen: BTreeSet<(String, Option<usize>)>,
    is_protected: bool,
}

impl DialQueue {
    fn add(&mut self, name: usize, found: Vec<String>, avoided: &BTreeSet<String>) {
        for (position, addr) in found.into_iter().enumerate() {
            if self.seen.insert((addr.clone(), self.is_protected.then_some(name))) {
                self.order.insert((avoided.contains(&addr), name, position), addr);
            }
        }
    }

    /// The next address and the position of its name.
    fn next(&mut self) -> Option<(usize, String)> {
        self.order.pop_first().map(|((_, name, _), addr)| (name, addr))
    }
}

impl Dialler {
    /// Connects to the expected peer, and returns the address and the connection. Addresses in `avoided` are tried
    /// last. A lookup that is still pending when everything else has failed is left for the next call.
    pub(super) async fn dial(
        &self,
        to: &PeerTarget,
        purpose: Purpose,
        avoided: &BTreeSet<String>,
    ) -> Result<(String, DialledConnection), NotSentReason> {
        let lookup = |(name, addr): (usize, &String)| {
            let resolver = self.resolver.clone();
            let addr = addr.clone();
            async move { (name, resolver.resolve(&addr).await.map_err(|why| format!("{addr}: {why}"))) }.boxed()
        };
        let mut lookups: FuturesUnordered<_> = to.addrs.iter().enumerate().map(lookup).collect();
        let mut attempts: FuturesUnordered<BoxFuture<'_, DialOutcome>> = FuturesUnordered::new();
        let mut waiting = DialQueue { is_protected: self.net.is_secure(), ..DialQueue::default() };
        let mut failed = DialErrors(None);
        let mut is_due = true;
        loop {
            if is_due && let Some((name, addr)) = waiting.next() {
                attempts.push(self.attempt(&to.addrs[name], addr, to, purpose).boxed());
                is_due = false;
            }
            if attempts.is_empty() && lookups.is_empty() {
                return Err(failed.into_error());
            }
            let wait = if attempts.is_empty() { ms(self.config.connect_ms) } else { DIAL.stagger.get() };
            match Runtime::select3(next(&mut attempts), next(&mut lookups), Runtime::sleep(wait)).await {
                Select3::First((addr, Ok(dialled))) => {
                    DIAL.stagger.record(false);
                    return Ok((addr, dialled));
                }
                Select3::First((addr, Err(error))) => {
                    tracing::debug!(addr, %error, "dial failed");
                    if is_final(&error, to) {
                        // The expected node has rejected this one; other addresses cannot change that.
                        return Err(error);
                    }
                    failed.record(error);
                    is_due = true;
                }
                Select3::Second((name, Ok(found))) => waiting.add(name, found, avoided),
                Select3::Second((_, Err(why))) => failed.record(NotSentReason::Unreachable(why)),
                Select3::Third(()) if attempts.is_empty() => {
                    probe!("transport: a dial gives up on a pending DNS lookup");
                    let why = format!("{}: the DNS lookup is still in progress", to.addrs.join(", "));
                    failed.record(NotSentReason::Unreachable(why));
                    return Err(failed.into_error());
                }
                Select3::Third(()) => {
                    DIAL.stagger.record(true);
                    is_due = true;
                }
            }
        }
    }

    async fn attempt(&self, name: &str, addr: String, to: &PeerTarget, purpose: Purpose) -> DialOutcome {
        let Self { net, identity, config, .. } = self;
        let expected = (to.node, identity.wanted(to.node, &to.addrs));
        let dialled = handshake(net, identity, config, (name, &addr), expected, purpose).await;
        (addr, dialled)
    }
}

/// The next result; pending forever if nothing is in flight.
async fn next<T>(in_flight: &mut FuturesUnordered<BoxFuture<'_, T>>) -> T {
    match in_flight.next().await {
        Some(result) => result,
        None => std::future::pending().await,
    }
}

/// Whether the expected peer may be at another address.
fn is_wrong_node(error: &HandshakeError) -> bool {
    matches!(error.code, RejectCode::NotThisNode | RejectCode::Itself)
}

/// Whether trying further addresses is pointless.
fn is_final(error: &NotSentReason, to: &PeerTarget) -> bool {
    let NotSentReason::Rejected(error) = error else { return false };
    error.code == RejectCode::Removed || to.node.is_some() && !is_wrong_node(error)
}

/// Keeps the most informative error about the expected peer; among equal ones, that of the preferred address.
struct DialErrors(Option<NotSentReason>);

impl DialErrors {
    fn record(&mut self, error: NotSentReason) {
        let weight = |error: &NotSentReason| match error {
            NotSentReason::Rejected(error) if is_wrong_node(error) => 0,
            NotSentReason::Rejected(_) | NotSentReason::StaleProcess(_) | NotSentReason::AuthFailed(_) => 2,
            _ => 1,
        };
        if self.0.as_ref().is_none_or(|before| weight(&error) > weight(before)) {
            self.0 = Some(error);
        }
    }

    fn into_error(self) -> NotSentReason {
        self.0.unwrap_or_else(|| NotSentReason::Unreachable("no address is known".to_owned()))
    }
}
