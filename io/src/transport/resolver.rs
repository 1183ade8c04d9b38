//! A caching DNS resolver. A lookup may take seconds if the first name server is down, or fail for a while, so it
//! continues in the background after its caller gives up, and the last good result is cached. A slow lookup does not
//! speed up when the server recovers, so further lookups run concurrently and the first result wins.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures_channel::oneshot;
use openraft_rt::{AsyncRuntime, Instant};
use quorate_core::probe;

use super::config::ms;
use crate::platform::net::Net;
use crate::platform::{DynPlatform, Moment, Runtime};
use crate::sync::lock;
use crate::tuning::node::DIAL;

/// Callers share a lookup that is younger than this.
const SHARED_FOR_MS: u64 = 250;
/// The limit on concurrent lookups of one name. In production each has a thread.
const IN_FLIGHT_MAX: usize = 20;
/// The timeout of a lookup. The operating system's is 5 s, several times per name server.
const LOOKUP_TIMEOUT_MS: u64 = 60_000;

/// The resolved addresses, or why the lookup failed.
type LookupResult = Result<Vec<String>, String>;

/// Resolves names. Clones share the cache.
#[derive(Clone)]
pub(super) struct Resolver(Arc<ResolverState>);

struct ResolverState {
    platform: DynPlatform,
    names: Mutex<BTreeMap<String, DnsEntry<Moment>>>,
}

struct DnsEntry<I> {
    /// The last good result.
    cached: Option<Vec<String>>,
    /// When the lookup that produced `cached` started.
    cached_at: Option<I>,
    /// The start times of the lookups in flight, oldest first.
    in_flight: Vec<I>,
    /// The callers that wait for the next result.
    waiting: Vec<oneshot::Sender<LookupResult>>,
}

impl<I> Default for DnsEntry<I> {
    fn default() -> Self {
        Self { cached: None, cached_at: None, in_flight: Vec::new(), waiting: Vec::new() }
    }
}

impl Resolver {
    pub(super) fn new(platform: DynPlatform) -> Self {
        Self(Arc::new(ResolverState { platform, names: Mutex::default() }))
    }

    /// Resolves `addr` (`host:port`). Returns the cached addresses if the lookup is slow; without any, waits for it.
    pub(super) async fn resolve(&self, addr: &str) -> LookupResult {
        let cached = self.cached(addr);
        let fresh = self.subscribe(addr);
        let Some(cached) = cached else { return self.wait_for(addr, fresh).await };
        let fresh = Runtime::timeout(DIAL.fresh_within.get(), fresh).await;
        DIAL.fresh_within.record(fresh.is_err());
        match fresh {
            Ok(Ok(Ok(fresh))) => Ok(fresh),
            // A name may also be missing while its node is not ready.
            _ => Ok(cached),
        }
    }

    /// The last known addresses of `addr`.
    pub(super) fn cached(&self, addr: &str) -> Option<Vec<String>> {
        lock(&self.0.names).get(addr)?.cached.clone()
    }

    /// Waits for a result, starting further lookups meanwhile.
    async fn wait_for(&self, addr: &str, mut fresh: oneshot::Receiver<LookupResult>) -> LookupResult {
        loop {
            match Runtime::timeout(DIAL.fresh_within.get(), &mut fresh).await {
                Ok(found) => return found.unwrap_or_else(|_| Err("the DNS lookup was cancelled".to_owned())),
                Err(_) => self.start_lookup(addr),
            }
        }
    }

    /// Subscribes to the next result for `addr`, and starts a lookup if needed.
    fn subscribe(&self, addr: &str) -> oneshot::Receiver<LookupResult> {
        let (sender, receiver) = oneshot::channel();
        {
            let mut names = lock(&self.0.names);
            if !names.contains_key(addr) && DIAL.names_max.is_reached_by(names.len()) {
                names.retain(|_, name| !name.in_flight.is_empty() || !name.waiting.is_empty());
            }
            let waiting = &mut names.entry(addr.to_owned()).or_default().waiting;
            waiting.retain(|waiting| !waiting.is_canceled());
            waiting.push(sender);
        }
        self.start_lookup(addr);
        receiver
    }

    /// Starts a lookup, unless a recent one or too many are in flight.
    fn start_lookup(&self, addr: &str) {
        let started = {
            let mut names = lock(&self.0.names);
            let Some(name) = names.get_mut(addr) else { return };
            let now = Moment::now();
            let is_recent = |started: &Moment| now.saturating_duration_since(*started) < ms(SHARED_FOR_MS);
            if name.in_flight.last().is_some_and(is_recent) || name.in_flight.len() >= IN_FLIGHT_MAX {
                return;
            }
            name.in_flight.push(now);
            now
        };
        let names = self.clone();
        let addr = addr.to_owned();
        self.0.platform.spawn(async move {
            let found = match Runtime::timeout(ms(LOOKUP_TIMEOUT_MS), names.0.platform.net().resolve(&addr)).await {
                Ok(Ok(found)) if found.is_empty() => Err("this name has no address".to_owned()),
                Ok(found) => found.map_err(|error| error.to_string()),
                Err(_) => Err("the DNS lookup timed out".to_owned()),
            };
            names.finish_lookup(&addr, started, &found);
        });
    }

    /// Caches the result of a lookup and sends it to the waiters, unless a later lookup has already succeeded.
    fn finish_lookup(&self, addr: &str, started: Moment, found: &LookupResult) {
        let mut names = lock(&self.0.names);
        let Some(name) = names.get_mut(addr) else { return };
        name.in_flight.retain(|other| *other != started);
        if name.cached_at > Some(started) {
            probe!("transport: a DNS lookup ends after a later one has succeeded");
            return;
        }
        if let Ok(found) = found {
            name.cached = Some(found.clone());
            name.cached_at = Some(started);
        }
        let waiting = std::mem::take(&mut name.waiting);
        drop(names);
        for waiter in waiting {
            // The caller may have stopped waiting.
            let _ = waiter.send(found.clone());
        }
    }
}
