//! The simulated network: byte streams over links that have latency, and fail in every way that TCP does.
//!
//! ```text
//!   machine a                     link a → b                        machine b
//!   WriteHalf ──▶ packets with a time of arrival, in order ──▶ ReadHalf
//!                 at most a window of bytes; held while the link is closed
//! ```
//!
//! No task carries bytes: a packet gets its arrival time when it is sent, and the reader sleeps until the first is due.
//! Packets of one connection arrive in order; those of two connections do not wait for each other, so late bytes of an
//! old connection can arrive after a new one is up.
//!
//! | a link that is | bytes and ends of streams | resets | connecting |
//! |---|---|---|---|
//! | open | arrive | arrive | takes a round trip; refused if no process listens |
//! | blocked, one way | arrive after it opens | are lost: the connection is half-open until one end sends | hangs |
//! | clogged, one way | arrive after it opens | arrive after it opens | hangs |
//! | refusing | arrive | arrive | hangs |
//!
//! A DNS lookup takes time, may fail, and may return dead addresses, to which a connect hangs.
//!
//! Existing connections can be [forgotten](Network::forget_connections), as by a firewall: both ends are half open, and
//! new connections work. Or their bytes in one direction are [detained](Network::detain) and arrive after newer
//! connections are up.

mod dns;
mod state;

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;

use bytes::{Bytes, BytesMut};
use quorate::inside::net::{Listener, Net, ReadHalf, WriteHalf};

pub use self::dns::LookUps;
use self::state::NetState;
use super::clock::Sleep;
use super::time::{TimerWaker, global_now};
use crate::trace::Trace;

/// The properties of one direction between two machines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkProfile {
    /// The minimum latency of a packet, in nanoseconds.
    pub latency_ns: u64,
    /// The maximum added latency, in nanoseconds; it is usually small.
    pub jitter_ns: u64,
    /// The share of packets with a latency spike.
    pub spike_per_mille: u32,
    /// The maximum spike, in nanoseconds.
    pub spike_ns_max: u64,
    /// The bandwidth of a connection; not 0.
    pub bytes_per_sec: u64,
    /// How many bytes may be sent and not read yet; the write that exceeds this is still accepted.
    pub window_bytes: usize,
    /// The share of reads that return less than has arrived.
    pub short_read_per_mille: u32,
    /// The maximum delay from a link's opening to the first retransmission, in nanoseconds.
    pub retransmit_ns_max: u64,
}

impl Default for LinkProfile {
    /// A good local network: 100 µs and mostly little more, one packet in 500 up to 5 ms late, 1 Gbit/s.
    fn default() -> Self {
        Self {
            latency_ns: 100_000,
            jitter_ns: 400_000,
            spike_per_mille: 2,
            spike_ns_max: 5_000_000,
            bytes_per_sec: 125_000_000,
            window_bytes: 256 << 10,
            short_read_per_mille: 100,
            retransmit_ns_max: 200_000_000,
        }
    }
}

/// Counts what happened on the network. A fault that had no effect is not counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetCounters {
    /// DNS lookups.
    pub look_ups: u64,
    /// Lookups that failed.
    pub look_ups_failed: u64,
    /// Connections that were established.
    pub connects: u64,
    /// Connects that were refused because no process listened.
    pub refused: u64,
    /// Connects that a closed link or a dead machine kept waiting.
    pub connects_hung: u64,
    /// Bytes that were read.
    pub bytes_delivered: u64,
    /// Bytes that a closed link held back.
    pub bytes_delayed: u64,
    /// Connections broken by a kill or an injected reset.
    pub resets: u64,
    /// Resets that delivered only a part of a written buffer.
    pub resets_mid_write: u64,
    /// Connections of which one end died and the other was not notified.
    pub half_open: u64,
    /// Connections whose sender got an error while its bytes were still in flight.
    pub stranded: u64,
    /// Bytes of such connections that arrived later.
    pub late_bytes: u64,
}

/// The network between all machines, where network faults are injected. Clones share the state.
#[derive(Clone)]
pub struct Network(Arc<Mutex<NetState>>);

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Network({} connections)", self.lock().connections())
    }
}

impl Network {
    /// A network without hosts. The random stream of each link is derived from (`seed`, from, to).
    pub fn new(seed: u64, trace: Trace) -> Self {
        Self(Arc::new(Mutex::new(NetState::new(seed, trace))))
    }

    fn lock(&self) -> MutexGuard<'_, NetState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reseeds the links' randomness: see [`World::fork_random`](super::World::fork_random).
    pub(super) fn fork_random(&self, number: u64) {
        self.lock().links.fork_random(number);
    }

    /// Gives a machine its own address, and maps this name to it from the next lookup on.
    pub fn map(&self, host: &str, node: u32) {
        self.lock().names.map(host, node);
    }

    /// Removes this name and its addresses.
    pub fn unmap(&self, host: &str) {
        self.lock().names.unmap(host);
    }

    /// Prepends a dead address to this name. Connections to it hang, or are refused if `refuses`.
    pub fn add_dead_address(&self, host: &str, refuses: bool) {
        self.lock().names.add_dead_address(host, refuses);
    }

    /// Sets how DNS lookups behave, from the next one on.
    pub fn set_look_ups(&self, look_ups: LookUps) {
        self.lock().names.look_ups = look_ups;
    }

    /// Switches a machine on, and returns a handle for its new process. Kills the previous one, if it still runs.
    pub fn boot(&self, node: u32) -> SimNet {
        let now = global_now();
        let mut state = self.lock();
        state.kill(now, node);
        let machine = state.nodes.entry(node).or_default();
        machine.off = false;
        machine.first_contacts.clear();
        let generation = machine.generation;
        state.changed();
        SimNet { network: self.clone(), node, generation }
    }

    /// Kills the machine's process: its listeners close, its connections are reset, and its handles return errors.
    pub fn kill(&self, node: u32) {
        self.lock().kill(global_now(), node);
    }

    /// Powers the machine off without notifying its peers. Connects to it hang until [`Network::boot`].
    pub fn power_off(&self, node: u32) {
        let mut state = self.lock();
        state.nodes.entry(node).or_default().off = true;
        state.kill(global_now(), node);
    }

    /// Blocks everything from one machine to the other, even resets. One way only.
    pub fn block(&self, from: u32, to: u32) {
        self.set_link(from, to, |(_, clogged)| (true, clogged));
    }

    /// Undoes [`Network::block`].
    pub fn unblock(&self, from: u32, to: u32) {
        self.set_link(from, to, |(_, clogged)| (false, clogged));
    }

    /// Holds back everything from one machine to the other, without loss. One way only.
    pub fn clog(&self, from: u32, to: u32) {
        self.set_link(from, to, |(blocked, _)| (blocked, true));
    }

    /// Undoes [`Network::clog`].
    pub fn unclog(&self, from: u32, to: u32) {
        self.set_link(from, to, |(blocked, _)| (blocked, false));
    }

    /// Opens all links.
    pub fn heal_all(&self) {
        let closed = self.lock().links.closed();
        for (from, to) in closed {
            self.set_link(from, to, |_| (false, false));
            self.connect_again(from, to);
        }
    }

    /// New connections from one machine to the other hang; existing ones work.
    pub fn refuse(&self, from: u32, to: u32) {
        self.lock().refuse(global_now(), from, to, true);
    }

    /// Undoes [`Network::refuse`].
    pub fn connect_again(&self, from: u32, to: u32) {
        self.lock().refuse(global_now(), from, to, false);
    }

    /// Makes the existing connections between two machines half-open, as if a firewall had dropped their state: they
    /// carry nothing, and neither end is notified. New ones work. Returns how many there were.
    pub fn forget_connections(&self, a: u32, b: u32) -> usize {
        self.lock().forget_connections(global_now(), a, b)
    }

    /// Holds back the bytes from one machine to the other on the existing connections, until [`Network::release`].
    pub fn detain(&self, from: u32, to: u32) -> StalledConnections {
        StalledConnections { from, ids: self.lock().detain(global_now(), from, to) }
    }

    /// Holds back what a machine sends on the connections that it has accepted, until [`Network::release`].
    pub fn detain_responses(&self, from: u32) -> StalledConnections {
        StalledConnections { from, ids: self.lock().detain_responses(global_now(), from) }
    }

    /// Gives the sender of detained connections an error on them, so that it may reconnect.
    pub fn strand(&self, detained: &StalledConnections) {
        self.lock().strand(global_now(), detained.from, &detained.ids);
    }

    /// Delivers the detained bytes.
    pub fn release(&self, detained: &StalledConnections) {
        self.lock().release(global_now(), detained.from, &detained.ids);
    }

    fn set_link(&self, from: u32, to: u32, change: impl FnOnce((bool, bool)) -> (bool, bool)) {
        let mut state = self.lock();
        let link = state.links.get(from, to);
        let (blocked, clogged) = change((link.blocked, link.clogged));
        state.set_link(global_now(), from, to, blocked, clogged);
    }

    /// Sets the properties of one direction between two machines, from the next packet on.
    pub fn set_link_profile(&self, from: u32, to: u32, profile: LinkProfile) {
        self.lock().links.get(from, to).profile = profile;
    }

    /// Sets the properties of all links, also of future ones.
    pub fn set_profile(&self, profile: &LinkProfile) {
        self.lock().links.set_all(profile);
    }

    /// Limits the bandwidth of each connection from one machine to the other, from the next packet on; `None` leaves
    /// only the profile's limit.
    pub fn limit_speed(&self, from: u32, to: u32, bytes_per_sec_max: Option<u64>) {
        self.lock().links.get(from, to).bytes_per_sec_max = bytes_per_sec_max;
    }

    /// Resets all connections between two machines, each after an arbitrary prefix of the bytes in flight, whatever the
    /// state of the links. Returns how many there were.
    pub fn reset(&self, a: u32, b: u32) -> usize {
        self.lock().reset(global_now(), a, b)
    }

    /// The counters so far.
    pub fn counters(&self) -> NetCounters {
        self.lock().counters.clone()
    }

    /// When the current process of one machine first connected to another machine, in global nanoseconds.
    pub(crate) fn first_contact_ns(&self, from: u32, to: u32) -> Option<u64> {
        self.lock().nodes.get(&from)?.first_contacts.get(&to).copied()
    }

    /// How many connections have an end that is still open.
    pub fn connections(&self) -> usize {
        self.lock().connections()
    }
}

/// Connections whose bytes are held back in one direction.
#[derive(Clone, Debug)]
pub struct StalledConnections {
    from: u32,
    ids: Vec<u64>,
}

/// One process's handle to the [`Network`]. After a kill every clone of it returns errors.
#[derive(Clone)]
pub struct SimNet {
    network: Network,
    node: u32,
    generation: u64,
}

impl fmt::Debug for SimNet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SimNet(n{}, boot {})", self.node, self.generation)
    }
}

impl SimNet {
    fn live(&self) -> io::Result<MutexGuard<'_, NetState>> {
        let state = self.network.lock();
        if state.nodes.get(&self.node).is_none_or(|node| node.generation != self.generation) {
            return Err(io::Error::other("the process that uses this network was killed"));
        }
        Ok(state)
    }

    /// Whether a handshake packet gets through. A firewall stops the connecting machine's packets, but not the
    /// responses.
    fn passes(&self, state: &mut NetState, from: u32, to: u32) -> bool {
        if from == self.node { state.may_connect(from, to) } else { state.is_open(from, to) }
    }

    /// Waits until packets get through, and returns how long a packet takes.
    async fn await_route(&self, from: u32, to: u32, hung: &mut bool) -> io::Result<u64> {
        let mut timer: Option<Arc<TimerWaker>> = None;
        poll_fn(|cx| {
            let mut state = self.live()?;
            if self.passes(&mut state, from, to) {
                return Poll::Ready(Ok(state.links.get(from, to).delay()));
            }
            state.counters.connects_hung += u64::from(!std::mem::replace(hung, true));
            let timer = timer.get_or_insert_default();
            timer.set(cx.waker());
            state.await_change(timer);
            Poll::Pending
        })
        .await
    }

    /// Sends a packet, and retransmits it until it arrives.
    async fn send(&self, from: u32, to: u32, hung: &mut bool) -> io::Result<()> {
        loop {
            let delay = self.await_route(from, to, hung).await?;
            Sleep::until_global(global_now() + delay).await;
            if self.passes(&mut *self.live()?, from, to) {
                return Ok(());
            }
        }
    }

    fn halves(&self, id: u64, side: usize) -> (SimReadHalf, SimWriteHalf) {
        let half = |_| StreamHalf { network: self.network.clone(), id, side };
        (SimReadHalf(half(0)), SimWriteHalf(half(1)))
    }
}

impl Net for SimNet {
    type Read = SimReadHalf;
    type Write = SimWriteHalf;
    type Listener = SimListener;

    async fn resolve(&self, addr: &str) -> io::Result<Vec<String>> {
        let delay = self.live()?.names.delay();
        Sleep::until_global(global_now() + delay).await;
        let mut state = self.live()?;
        state.counters.look_ups += 1;
        let found = state.names.look_up(addr);
        state.counters.look_ups_failed += u64::from(found.is_err());
        found
    }

    async fn connect(&self, addr: &str) -> io::Result<(SimReadHalf, SimWriteHalf)> {
        let (peer, port) = self.live()?.names.owner(addr)?;
        if peer == dns::REFUSER {
            self.network.lock().counters.refused += 1;
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        let mut hung = false;
        self.send(self.node, peer, &mut hung).await?;
        let accepted = self.live()?.accepted(global_now(), self.node, peer, port);
        // Created before the response arrives, so that the connection is closed if the caller gives up meanwhile.
        let halves = accepted.map(|id| self.halves(id, 0));
        self.send(peer, self.node, &mut hung).await?;
        halves.ok_or_else(|| {
            self.network.lock().counters.refused += 1;
            io::ErrorKind::ConnectionRefused.into()
        })
    }

    async fn listen(&self, addr: &str) -> io::Result<SimListener> {
        let mut state = self.live()?;
        let (host, port) = addr.rsplit_once(':').ok_or(io::ErrorKind::InvalidInput)?;
        let mut port: u16 = port.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
        if !["0.0.0.0", "[::]"].contains(&host) && !state.names.resolves_to(host, self.node) {
            return Err(io::ErrorKind::AddrNotAvailable.into());
        }
        let machine = state.nodes.entry(self.node).or_default();
        if port == 0 {
            // No port is used twice while others are free, as in an operating system.
            let free = |port: &u16| !machine.listeners.contains_key(port);
            let after = machine.last_port.max(49_151).saturating_add(1);
            port = (after..=u16::MAX).chain(49_152..=u16::MAX).find(free).ok_or(io::ErrorKind::AddrInUse)?;
            machine.last_port = port;
        }
        if machine.listeners.contains_key(&port) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        machine.listeners.insert(port, state::ListenerState::default());
        drop(state);
        Ok(SimListener { net: self.clone(), addr: format!("{host}:{port}"), port })
    }
}

/// Accepts streams on a [`SimNet`].
#[derive(Debug)]
pub struct SimListener {
    net: SimNet,
    addr: String,
    port: u16,
}

impl Listener for SimListener {
    type Read = SimReadHalf;
    type Write = SimWriteHalf;

    async fn accept(&mut self) -> io::Result<(SimReadHalf, SimWriteHalf, String)> {
        let accepted = poll_fn(|cx| self.net.live()?.poll_accept(self.net.node, self.port, cx));
        let (id, peer) = accepted.await?;
        let (read, write) = self.net.halves(id, 1);
        Ok((read, write, format!("n{peer}:{id}")))
    }

    fn local_addr(&self) -> io::Result<String> {
        Ok(self.addr.clone())
    }
}

impl Drop for SimListener {
    fn drop(&mut self) {
        if let Ok(mut state) = self.net.live() {
            state.unlisten(global_now(), self.net.node, self.port);
        }
    }
}

/// One side of a connection.
struct StreamHalf {
    network: Network,
    id: u64,
    side: usize,
}

impl fmt::Debug for StreamHalf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "connection {} side {}", self.id, self.side)
    }
}

/// See [`ReadHalf`].
#[derive(Debug)]
pub struct SimReadHalf(StreamHalf);

/// See [`WriteHalf`].
#[derive(Debug)]
pub struct SimWriteHalf(StreamHalf);

impl ReadHalf for SimReadHalf {
    async fn read(&mut self, buf: &mut BytesMut) -> io::Result<usize> {
        let StreamHalf { network, id, side } = &self.0;
        poll_fn(|cx| network.lock().poll_read(global_now(), (*id, *side), buf, cx)).await
    }
}

impl WriteHalf for SimWriteHalf {
    async fn write(&mut self, data: Vec<Bytes>) -> io::Result<()> {
        let StreamHalf { network, id, side } = &self.0;
        let mut data = data;
        poll_fn(|cx| network.lock().poll_write(global_now(), (*id, *side), &mut data, cx)).await
    }
}

impl Drop for SimReadHalf {
    fn drop(&mut self) {
        self.0.network.lock().close_read(global_now(), self.0.id, self.0.side);
    }
}

impl Drop for SimWriteHalf {
    fn drop(&mut self) {
        self.0.network.lock().close_write(global_now(), self.0.id, self.0.side);
    }
}
