//! Looks up the addresses of names. A look-up may take seconds if the first of several name servers is down, or fail for a while;
//! so it goes on in the background even if its caller has given up, and the last good answer is kept. A slow look-up does not speed up when
//! the name server recovers, so further look-ups of the same name begin beside it, and the first result is used.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures_channel::oneshot;
use openraft_rt::{AsyncRuntime, Instant};

use super::config::ms;
use crate::jobs::lock;
use crate::net::Net;
use crate::platform::{Moment, Platform};

/// How long a look-up may take before the last good answer is used instead.
const FRESH_WITHIN_MS: u64 = 100;
/// Callers share a look-up that is younger than this.
const SHARED_FOR_MS: u64 = 250;
/// The most look-ups of one name in flight. In production each has a thread.
const IN_FLIGHT_MAX: usize = 20;
/// An operating system gives up after 5 s, several times for each name server. After a longer time the look-up counts as failed.
const LOOKUP_TIMEOUT_MS: u64 = 60_000;
/// More names than these are not remembered.
const NAMES_MAX: usize = 1000;

/// The addresses that a look-up has found, or why it failed.
type LookupResult = Result<Vec<String>, String>;

/// Looks names up. Clones share what they remember.
#[derive(Clone)]
pub(super) struct Resolver<P: Platform>(Arc<ResolverState<P>>);

struct ResolverState<P: Platform> {
    platform: P,
    names: Mutex<BTreeMap<String, DnsEntry<Moment<P>>>>,
}

struct DnsEntry<I> {
    /// The last good answer.
    cached: Option<Vec<String>>,
    /// When the look-up began that gave it.
    cached_at: Option<I>,
    /// When the look-ups in flight began, the oldest first.
    in_flight: Vec<I>,
    /// The callers that wait for the next result.
    waiting: Vec<oneshot::Sender<LookupResult>>,
}

impl<I> Default for DnsEntry<I> {
    fn default() -> Self {
        Self { cached: None, cached_at: None, in_flight: Vec::new(), waiting: Vec::new() }
    }
}

impl<P: Platform> Resolver<P> {
    pub(super) fn new(platform: P) -> Self {
        Self(Arc::new(ResolverState { platform, names: Mutex::default() }))
    }

    /// The addresses of `addr` (`host:port`). If the look-up takes long, the last known ones; without any, it waits for the
    /// look-up.
    pub(super) async fn resolve(&self, addr: &str) -> LookupResult {
        let (cached, fresh) = (self.cached(addr), self.subscribe(addr));
        let Some(cached) = cached else { return self.wait_for(addr, fresh).await };
        match P::Runtime::timeout(ms(FRESH_WITHIN_MS), fresh).await {
            Ok(Ok(Ok(fresh))) => Ok(fresh),
            // A name may also be missing while the node that has it is not ready.
            _ => Ok(cached),
        }
    }

    /// The last known addresses of `addr`.
    pub(super) fn cached(&self, addr: &str) -> Option<Vec<String>> {
        lock(&self.0.names).get(addr)?.cached.clone()
    }

    /// Waits for a result, and begins further look-ups meanwhile.
    async fn wait_for(&self, addr: &str, mut fresh: oneshot::Receiver<LookupResult>) -> LookupResult {
        loop {
            match P::Runtime::timeout(ms(FRESH_WITHIN_MS), &mut fresh).await {
                Ok(found) => return found.unwrap_or_else(|_| Err("the look-up was given up".to_owned())),
                Err(_) => self.start_lookup(addr),
            }
        }
    }

    /// Subscribes to the next result for `addr`, and begins a look-up if one is needed.
    fn subscribe(&self, addr: &str) -> oneshot::Receiver<LookupResult> {
        let (sender, receiver) = oneshot::channel();
        {
            let mut names = lock(&self.0.names);
            if names.len() >= NAMES_MAX && !names.contains_key(addr) {
                names.retain(|_, name| !name.in_flight.is_empty() || !name.waiting.is_empty());
            }
            let waiting = &mut names.entry(addr.to_owned()).or_default().waiting;
            waiting.retain(|waiting| !waiting.is_canceled());
            waiting.push(sender);
        }
        self.start_lookup(addr);
        receiver
    }

    /// Begins a look-up, unless a recent one is in flight, or too many are.
    fn start_lookup(&self, addr: &str) {
        let started = {
            let mut names = lock(&self.0.names);
            let Some(name) = names.get_mut(addr) else { return };
            let now = Moment::<P>::now();
            let is_recent = |started: &Moment<P>| now.saturating_duration_since(*started) < ms(SHARED_FOR_MS);
            if name.in_flight.last().is_some_and(is_recent) || name.in_flight.len() >= IN_FLIGHT_MAX {
                return;
            }
            name.in_flight.push(now);
            now
        };
        let (names, addr) = (self.clone(), addr.to_owned());
        self.0.platform.spawn(async move {
            let found = match P::Runtime::timeout(ms(LOOKUP_TIMEOUT_MS), names.0.platform.net().resolve(&addr)).await {
                Ok(Ok(found)) if found.is_empty() => Err("this name has no address".to_owned()),
                Ok(found) => found.map_err(|error| error.to_string()),
                Err(_) => Err("no name server answers".to_owned()),
            };
            names.finish_lookup(&addr, started, &found);
        });
    }

    /// Caches the result of a lookup and sends it to the waiters, unless a later lookup has already succeeded.
    fn finish_lookup(&self, addr: &str, started: Moment<P>, found: &LookupResult) {
        let mut names = lock(&self.0.names);
        let Some(name) = names.get_mut(addr) else { return };
        name.in_flight.retain(|other| *other != started);
        if name.cached_at > Some(started) {
            return;
        }
        if let Ok(found) = found {
            (name.cached, name.cached_at) = (Some(found.clone()), Some(started));
        }
        let waiting = std::mem::take(&mut name.waiting);
        drop(names);
        for waiter in waiting {
            // The caller may have stopped waiting.
            let _ = waiter.send(found.clone());
        }
    }
}
