//! Simulated DNS: a name has one or more addresses, some of which may be dead.

use std::collections::BTreeMap;
use std::io;

use crate::SplitMix;

/// The prefix of all addresses; a number follows.
const NETWORK: &str = "10.0.0.";
/// The machine behind every address that no machine has. It is always off.
pub(super) const BLACKHOLE: u32 = 0;
/// The machine behind every address that refuses all connections.
pub(super) const REFUSER: u32 = u32::MAX;
/// The minimum and maximum latency of a lookup.
const QUICK_NS: (u64, u64) = (20_000, 3_000_000);

/// How DNS lookups behave.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LookUps {
    /// A name server responds quickly.
    #[default]
    Quick,
    /// The first name server is dead: a lookup takes this many nanoseconds.
    Slow(u64),
    /// Every lookup fails.
    Failing,
}

#[derive(Debug)]
pub(super) struct NameService {
    pub(super) look_ups: LookUps,
    /// The addresses of each name, best first.
    hosts: BTreeMap<String, Vec<u32>>,
    /// The machine that has each address.
    owners: BTreeMap<u32, u32>,
    last: u32,
    rng: SplitMix,
}

impl NameService {
    pub(super) fn new(seed: u64) -> Self {
        let rng = SplitMix::labelled(seed, "look-ups");
        Self { look_ups: LookUps::Quick, hosts: BTreeMap::new(), owners: BTreeMap::new(), last: 0, rng }
    }

    /// Gives a machine a new address, and maps this name to only that address.
    pub(super) fn map(&mut self, host: &str, node: u32) {
        self.unmap(host);
        self.last += 1;
        self.owners.insert(self.last, node);
        self.hosts.insert(host.to_owned(), vec![self.last]);
    }

    /// Removes this name and its addresses.
    pub(super) fn unmap(&mut self, host: &str) {
        for addr in self.hosts.remove(host).unwrap_or_default() {
            self.owners.remove(&addr);
        }
    }

    /// Prepends a dead address to this name. Connections to it hang, or are refused if `refuses`.
    pub(super) fn add_dead_address(&mut self, host: &str, refuses: bool) {
        self.last += 1;
        if refuses {
            self.owners.insert(self.last, REFUSER);
        }
        self.hosts.entry(host.to_owned()).or_default().insert(0, self.last);
    }

    /// Whether a machine has one of the addresses of this name.
    pub(super) fn resolves_to(&self, host: &str, node: u32) -> bool {
        self.hosts.get(host).is_some_and(|addrs| addrs.iter().any(|addr| self.owners.get(addr) == Some(&node)))
    }

    /// The latency of the next lookup, in nanoseconds.
    pub(super) fn delay(&mut self) -> u64 {
        let quick = self.rng.skewed(QUICK_NS.0, QUICK_NS.1);
        match self.look_ups {
            LookUps::Slow(ns) => quick + ns,
            LookUps::Quick | LookUps::Failing => quick,
        }
    }

    /// The addresses of `host:port`.
    pub(super) fn look_up(&self, addr: &str) -> io::Result<Vec<String>> {
        let (host, port) = split(addr)?;
        if host.starts_with(NETWORK) {
            return Ok(vec![addr.to_owned()]);
        }
        if self.look_ups == LookUps::Failing {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "no name server answers"));
        }
        let addrs = self.hosts.get(host).ok_or_else(|| io::Error::other(format!("no such host: {host}")))?;
        Ok(addrs.iter().map(|number| format!("{NETWORK}{number}:{port}")).collect())
    }

    /// The machine at an address, and the port. A name may be used as a shorthand for its first address.
    pub(super) fn owner(&self, addr: &str) -> io::Result<(u32, u16)> {
        let (host, port) = split(addr)?;
        let number = match host.strip_prefix(NETWORK) {
            Some(number) => number.parse().map_err(|_| io::ErrorKind::InvalidInput)?,
            None => {
                let addrs = self.hosts.get(host).and_then(|addrs| addrs.first());
                *addrs.ok_or_else(|| io::Error::other(format!("no such host: {host}")))?
            }
        };
        Ok((self.owners.get(&number).copied().unwrap_or(BLACKHOLE), port))
    }
}

fn split(addr: &str) -> io::Result<(&str, u16)> {
    let (host, port) = addr.rsplit_once(':').ok_or(io::ErrorKind::InvalidInput)?;
    Ok((host, port.parse().map_err(|_| io::ErrorKind::InvalidInput)?))
}
