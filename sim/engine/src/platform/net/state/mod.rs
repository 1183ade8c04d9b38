//! The state of the network: links, connections, and the bytes between their ends.

mod faults;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};

use super::super::time::{TimerWaker, global_now};
use super::dns::{BLACKHOLE, NameService};
use super::{LinkProfile, NetCounters};
use crate::SplitMix;
use crate::trace::{Event, Trace};

/// The due time of packets that a blocked or clogged link holds back.
const HELD: u64 = u64::MAX;
/// The largest number of bytes that one read takes.
const READ_BYTES_MAX: usize = 256 << 10;
/// The capacity of a new read buffer, and the free space below which a buffer is replaced.
const BUFFER_BYTES: usize = 64 << 10;
const FREE_BYTES_MIN: usize = 4 << 10;

/// One direction between two machines.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) profile: LinkProfile,
    pub(super) blocked: bool,
    pub(super) clogged: bool,
    /// New connections hang; existing ones work.
    pub(super) refuses: bool,
    /// A bandwidth limit for each connection, in addition to the profile's.
    pub(super) bytes_per_sec_max: Option<u64>,
    rng: SplitMix,
}

impl Link {
    pub(super) fn is_open(&self) -> bool {
        !self.blocked && !self.clogged
    }

    /// How long these bytes occupy a connection.
    fn duration(&self, bytes: usize) -> u64 {
        let rate =
            self.bytes_per_sec_max.map_or(self.profile.bytes_per_sec, |most| most.min(self.profile.bytes_per_sec));
        bytes as u64 * 1_000_000_000 / rate
    }

    /// How long a packet takes.
    pub(super) fn delay(&mut self) -> u64 {
        let profile = &self.profile;
        let spike = self.rng.chance(profile.spike_per_mille).then(|| self.rng.below(profile.spike_ns_max));
        profile.latency_ns + self.rng.skewed(0, profile.jitter_ns) + spike.unwrap_or(0)
    }
}

#[derive(Debug)]
pub(super) struct Links {
    seed: u64,
    pub(super) profile: LinkProfile,
    map: BTreeMap<(u32, u32), Link>,
}

impl Links {
    pub(super) fn get(&mut self, from: u32, to: u32) -> &mut Link {
        self.map.entry((from, to)).or_insert_with(|| Link {
            profile: self.profile.clone(),
            blocked: false,
            clogged: false,
            refuses: false,
            bytes_per_sec_max: None,
            rng: SplitMix::labelled(self.seed, &format!("link {from} {to}")),
        })
    }

    pub(super) fn closed(&self) -> Vec<(u32, u32)> {
        self.map.iter().filter(|(_, link)| !link.is_open() || link.refuses).map(|(ends, _)| *ends).collect()
    }

    pub(super) fn fork_random(&mut self, number: u64) {
        for link in self.map.values_mut() {
            link.rng.fork(number);
        }
        // For links that are not used yet.
        self.seed ^= number << 32;
    }

    pub(super) fn set_all(&mut self, profile: &LinkProfile) {
        self.profile = profile.clone();
        for link in self.map.values_mut() {
            link.profile = profile.clone();
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct NetNode {
    pub(super) generation: u64,
    pub(super) off: bool,
    pub(super) listeners: BTreeMap<u16, ListenerState>,
    pub(super) last_port: u16,
    /// When the current process first connected to each other machine.
    pub(super) first_contacts: BTreeMap<u32, u64>,
}

#[derive(Debug, Default)]
pub(super) struct ListenerState {
    backlog: VecDeque<u64>,
    acceptor: Arc<TimerWaker>,
}

/// How a stream ends after its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StreamEnd {
    Eof,
    Reset,
}

/// One direction of a connection.
#[derive(Debug, Default)]
struct SimPipe {
    label: String,
    packets: VecDeque<(u64, Bytes)>,
    /// The number of bytes in `packets`.
    in_flight: usize,
    last_due: u64,
    end: Option<(u64, StreamEnd)>,
    /// Nothing of this connection gets through in this direction, not even a reset, whatever the state of the link.
    held: bool,
    reader: Arc<TimerWaker>,
    writer: Arc<TimerWaker>,
}

impl SimPipe {
    /// Ends the stream at `due` with a reset, after an arbitrary prefix of the bytes in flight. Returns whether that
    /// splits a packet.
    fn cut(&mut self, due: u64, rng: &mut SplitMix) -> bool {
        let alive: usize = self.packets.iter().filter(|(due, _)| *due != HELD).map(|(_, data)| data.len()).sum();
        let mut keep = rng.below(alive as u64 + 1) as usize;
        let mut mid_packet = false;
        self.packets.retain_mut(|(at, data)| {
            mid_packet |= keep > 0 && keep < data.len();
            data.truncate(keep);
            keep -= data.len();
            *at = due.min(*at);
            !data.is_empty()
        });
        self.in_flight = self.packets.iter().map(|(_, data)| data.len()).sum();
        self.end = Some((due, StreamEnd::Reset));
        self.reader.arm(due);
        mid_packet
    }

    /// Holds back the packets that have not arrived, as the link closes. Returns how many bytes that is.
    fn hold(&mut self, now: u64, blocked: bool) -> usize {
        let mut held = 0;
        for (due, data) in self.packets.iter_mut().filter(|(due, _)| *due > now) {
            *due = HELD;
            held += data.len();
        }
        match &mut self.end {
            // A reset is never retransmitted.
            Some((due, StreamEnd::Reset)) if *due > now && blocked => self.end = None,
            Some((due, _)) if *due > now => *due = HELD,
            _ => {}
        }
        held
    }

    fn release(&mut self, now: u64, link: &mut Link) {
        if self.held || !link.is_open() {
            return;
        }
        let first = now + link.delay() + link.rng.below(link.profile.retransmit_ns_max + 1);
        let mut last = self.last_due.max(first);
        for (due, data) in self.packets.iter_mut().filter(|(due, _)| *due == HELD) {
            last += link.duration(data.len());
            *due = last;
        }
        if let Some((due, _)) = self.end.as_mut().filter(|(due, _)| *due == HELD) {
            *due = last;
        }
        self.last_due = last;
        self.reader.arm(first);
    }
}

#[derive(Debug)]
struct ConnectionEnd {
    node: u32,
    reading: bool,
    writing: bool,
    /// Writing fails from this time on.
    reset_at: Option<u64>,
}

#[derive(Debug)]
struct SimConnection {
    sides: [ConnectionEnd; 2],
    /// `pipes[i]` carries bytes from `sides[i]` to the other side.
    pipes: [SimPipe; 2],
    /// A firewall has forgotten the connection: nothing gets through any more.
    forgotten: bool,
}

impl SimConnection {
    fn is_gone(&self, side: usize) -> bool {
        !self.sides[side].reading && !self.sides[side].writing
    }

    /// Holds back the bytes from `side`. Returns `false` if they are held already, or that side is gone.
    fn detain(&mut self, now: u64, side: usize) -> bool {
        if self.pipes[side].held || self.is_gone(side) {
            return false;
        }
        self.pipes[side].held = true;
        self.pipes[side].hold(now, false);
        true
    }

    /// Lets `side` learn at `due` that the connection is broken.
    fn break_at(&mut self, side: usize, due: u64, rng: &mut SplitMix) -> bool {
        self.sides[side].reset_at = Some(due);
        self.pipes[side].writer.arm(due);
        self.pipes[1 - side].cut(due, rng)
    }
}

fn reset_error() -> io::Error {
    io::ErrorKind::ConnectionReset.into()
}

#[derive(Debug)]
pub(super) struct NetState {
    pub(super) links: Links,
    pub(super) nodes: BTreeMap<u32, NetNode>,
    pub(super) names: NameService,
    pub(super) counters: NetCounters,
    trace: Trace,
    connections: BTreeMap<u64, SimConnection>,
    last_connection: u64,
    /// Woken when a link opens or a machine boots.
    connecting: Vec<Arc<TimerWaker>>,
}

impl NetState {
    pub(super) fn new(seed: u64, trace: Trace) -> Self {
        Self {
            links: Links { seed, profile: LinkProfile::default(), map: BTreeMap::new() },
            nodes: [(BLACKHOLE, NetNode { off: true, ..NetNode::default() })].into(),
            names: NameService::new(seed),
            counters: NetCounters::default(),
            trace,
            connections: BTreeMap::new(),
            last_connection: 0,
            connecting: Vec::new(),
        }
    }

    pub(super) fn event(&self, at: u64, node: u32, kind: &'static str, subject: &str, numbers: [u64; 2]) {
        self.trace.event(Event { at, node, kind, subject, numbers, payload: &[] });
    }

    pub(super) fn connections(&self) -> usize {
        self.connections.len()
    }

    // Making connections

    /// Whether packets get through from one machine to the other.
    pub(super) fn is_open(&mut self, from: u32, to: u32) -> bool {
        let off = |node: u32| self.nodes.get(&node).is_some_and(|node| node.off);
        !off(from) && !off(to) && self.links.get(from, to).is_open()
    }

    /// Whether a process on one machine can connect to the other.
    pub(super) fn may_connect(&mut self, from: u32, to: u32) -> bool {
        self.is_open(from, to) && !self.links.get(from, to).refuses
    }

    /// Wakes `timer` the next time that a link opens or a machine boots.
    pub(super) fn await_change(&mut self, timer: &Arc<TimerWaker>) {
        self.connecting.retain(|waiting| Arc::strong_count(waiting) > 1 && !Arc::ptr_eq(waiting, timer));
        self.connecting.push(timer.clone());
    }

    pub(super) fn changed(&mut self) {
        for timer in std::mem::take(&mut self.connecting) {
            timer.notify();
        }
        let half_open = self.connections.iter().filter(|(_, connection)| {
            (0..2).any(|side| connection.is_gone(1 - side) && connection.pipes[side].in_flight > 0)
        });
        for id in half_open.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.reset_if_peer_gone(global_now(), id);
        }
    }

    /// Handles a connection request. Returns the connection, or `None` if no process listens.
    pub(super) fn accepted(&mut self, now: u64, from: u32, to: u32, port: u16) -> Option<u64> {
        let listening = self.nodes.get_mut(&to)?.listeners.get_mut(&port)?;
        self.last_connection += 1;
        let id = self.last_connection;
        listening.backlog.push_back(id);
        listening.acceptor.notify();
        self.nodes.entry(from).or_default().first_contacts.entry(to).or_insert(now);
        let side = |node| ConnectionEnd { node, reading: true, writing: true, reset_at: None };
        let pipe = |from, to| SimPipe { label: format!("n{from}>n{to}"), ..SimPipe::default() };
        let connection =
            SimConnection { sides: [side(from), side(to)], pipes: [pipe(from, to), pipe(to, from)], forgotten: false };
        self.connections.insert(id, connection);
        self.counters.connects += 1;
        self.event(now, to, "net connect", "", [u64::from(from), id]);
        Some(id)
    }

    pub(super) fn poll_accept(&mut self, node: u32, port: u16, cx: &Context<'_>) -> Poll<io::Result<(u64, u32)>> {
        let Some(listening) = self.nodes.get_mut(&node).and_then(|node| node.listeners.get_mut(&port)) else {
            return Poll::Ready(Err(io::ErrorKind::NotConnected.into()));
        };
        while let Some(id) = listening.backlog.pop_front() {
            if let Some(connection) = self.connections.get(&id) {
                return Poll::Ready(Ok((id, connection.sides[0].node)));
            }
        }
        listening.acceptor.set(cx.waker());
        Poll::Pending
    }

    /// Closes a listener: connections that were not accepted are reset.
    pub(super) fn unlisten(&mut self, now: u64, node: u32, port: u16) {
        let listening = self.nodes.get_mut(&node).and_then(|node| node.listeners.remove(&port));
        for id in listening.into_iter().flat_map(|listening| listening.backlog) {
            self.abandon(now, id, 1);
        }
    }

    // Streams

    pub(super) fn poll_read(
        &mut self,
        now: u64,
        (id, side): (u64, usize),
        buf: &mut BytesMut,
        cx: &Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let Some(connection) = self.connections.get_mut(&id).filter(|connection| connection.sides[side].reading) else {
            return Poll::Ready(Err(reset_error()));
        };
        let from = connection.sides[1 - side].node;
        let to = connection.sides[side].node;
        let pipe = &mut connection.pipes[1 - side];
        let next = match (pipe.packets.front(), pipe.end) {
            (Some((due, _)), _) if *due <= now => None,
            (None, Some((due, StreamEnd::Eof))) if due <= now => return Poll::Ready(Ok(0)),
            (None, Some((due, StreamEnd::Reset))) if due <= now => return Poll::Ready(Err(reset_error())),
            (Some((due, _)), _) => Some(*due),
            (None, end) => Some(end.map_or(HELD, |(due, _)| due)),
        };
        if let Some(next) = next {
            pipe.reader.set(cx.waker());
            pipe.reader.arm(next);
            return Poll::Pending;
        }
        let link = self.links.get(from, to);
        let mut budget = READ_BYTES_MAX;
        if link.rng.chance(link.profile.short_read_per_mille) {
            budget = 1 + link.rng.below(pipe.in_flight as u64) as usize;
        }
        // As in production: a buffer has room for a burst, and is replaced before the next one when it is used up.
        if buf.capacity() - buf.len() < FREE_BYTES_MIN {
            buf.reserve(BUFFER_BYTES);
        }
        let start = buf.len();
        while let Some((due, data)) = pipe.packets.front_mut().filter(|_| budget > 0) {
            if *due > now {
                break;
            }
            let taken = budget.min(data.len());
            buf.extend_from_slice(&data[..taken]);
            data.advance(taken);
            budget -= taken;
            if data.is_empty() {
                pipe.packets.pop_front();
            }
        }
        let taken = buf.len() - start;
        pipe.in_flight -= taken;
        if pipe.in_flight < link.profile.window_bytes {
            pipe.writer.notify();
        }
        self.counters.bytes_delivered += taken as u64;
        let numbers = [id, taken as u64];
        let payload = &buf[start..];
        self.trace.event(Event { at: now, node: to, kind: "net deliver", subject: &pipe.label, numbers, payload });
        Poll::Ready(Ok(taken))
    }

    pub(super) fn poll_write(
        &mut self,
        now: u64,
        (id, side): (u64, usize),
        data: &mut Vec<Bytes>,
        cx: &Context<'_>,
    ) -> Poll<io::Result<()>> {
        let Some(connection) = self.connections.get_mut(&id).filter(|connection| connection.sides[side].writing) else {
            return Poll::Ready(Err(reset_error()));
        };
        if connection.sides[side].reset_at.is_some_and(|at| at <= now) {
            return Poll::Ready(Err(reset_error()));
        }
        let from = connection.sides[side].node;
        let to = connection.sides[1 - side].node;
        let link = self.links.get(from, to);
        let pipe = &mut connection.pipes[side];
        if pipe.in_flight >= link.profile.window_bytes {
            pipe.writer.set(cx.waker());
            if let Some(at) = connection.sides[side].reset_at {
                pipe.writer.arm(at);
            }
            return Poll::Pending;
        }
        if self.trace.is_recording() {
            let sent = data.concat();
            let subject = &pipe.label;
            self.trace.detail(Event {
                at: now,
                node: from,
                kind: "net send",
                subject,
                numbers: [id, side as u64],
                payload: &sent,
            });
        }
        let was_empty = pipe.packets.is_empty();
        let mut due = pipe.last_due.max(now + link.delay());
        for data in data.drain(..).filter(|data| !data.is_empty()) {
            pipe.in_flight += data.len();
            due += link.duration(data.len());
            if link.is_open() && !pipe.held {
                pipe.packets.push_back((due, data));
            } else {
                self.counters.bytes_delayed += data.len() as u64;
                pipe.packets.push_back((HELD, data));
            }
        }
        pipe.last_due = due;
        if was_empty && let Some((first, _)) = pipe.packets.front() {
            pipe.reader.arm(*first);
        }
        if connection.is_gone(1 - side) {
            self.reset_if_peer_gone(now, id);
        }
        Poll::Ready(Ok(()))
    }

    /// Responds with a reset to bytes that were sent to a closed end, if both directions are open.
    fn reset_if_peer_gone(&mut self, now: u64, id: u64) {
        for side in 0..2 {
            let Some(connection) = self.connections.get(&id) else { return };
            let from = connection.sides[side].node;
            let to = connection.sides[1 - side].node;
            let sent = connection.pipes[side].in_flight > 0 && connection.sides[side].reset_at.is_none();
            let held = connection.pipes.iter().any(|pipe| pipe.held);
            if !sent || held || !connection.is_gone(1 - side) || !self.is_open(from, to) || !self.is_open(to, from) {
                continue;
            }
            let due = now + self.links.get(from, to).delay() + self.links.get(to, from).delay();
            self.event(now, from, "net bounce", "", [id, due]);
            let rng = &mut self.links.get(to, from).rng;
            if let Some(connection) = self.connections.get_mut(&id) {
                connection.break_at(side, due, rng);
            }
            return;
        }
    }

    /// Closes the sending half: the end of the stream follows its bytes.
    pub(super) fn close_write(&mut self, now: u64, id: u64, side: usize) {
        let Some(connection) = self.connections.get_mut(&id).filter(|connection| connection.sides[side].writing) else {
            return;
        };
        connection.sides[side].writing = false;
        let link = self.links.get(connection.sides[side].node, connection.sides[1 - side].node);
        let pipe = &mut connection.pipes[side];
        if pipe.end.is_none() && connection.sides[side].reset_at.is_none() {
            let open = link.is_open() && !pipe.held;
            let due = if open { pipe.last_due.max(now + link.delay()) } else { HELD };
            pipe.end = Some((due, StreamEnd::Eof));
            if pipe.packets.is_empty() {
                pipe.reader.arm(due);
            }
        }
        self.drop_if_closed(now, id, side);
    }

    pub(super) fn close_read(&mut self, now: u64, id: u64, side: usize) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.sides[side].reading = false;
            self.drop_if_closed(now, id, side);
        }
    }

    /// Drops a connection that both sides have closed. Resets one that has bytes in flight to a closed side.
    fn drop_if_closed(&mut self, now: u64, id: u64, side: usize) {
        match self.connections.get(&id).map(|connection| [connection.is_gone(side), connection.is_gone(1 - side)]) {
            Some([true, true]) => _ = self.connections.remove(&id),
            Some([true, false]) => self.reset_if_peer_gone(now, id),
            _ => {}
        }
    }

    /// Handles the death of one side's process: the other side gets a reset, unless no packet can reach it.
    fn abandon(&mut self, now: u64, id: u64, side: usize) {
        let Some(connection) = self.connections.get_mut(&id).filter(|connection| !connection.is_gone(side)) else {
            return;
        };
        connection.sides[side].reading = false;
        connection.sides[side].writing = false;
        let node = connection.sides[side].node;
        let peer = connection.sides[1 - side].node;
        // Wakes tasks that outlive their process for a moment, so that they end and hold nothing.
        connection.pipes[side].writer.notify();
        connection.pipes[1 - side].reader.notify();
        if self.nodes.get(&node).is_some_and(|node| node.off) {
            self.counters.half_open += 1;
        } else {
            let link = self.links.get(node, peer);
            if link.blocked || connection.pipes[side].held {
                self.counters.half_open += 1;
            } else {
                let due = if link.clogged { HELD } else { now + link.delay() };
                let mid = connection.break_at(1 - side, due, &mut link.rng);
                self.counters.resets += 1;
                self.counters.resets_mid_write += u64::from(mid);
                self.event(now, peer, "net reset", "", [id, due]);
            }
        }
        self.drop_if_closed(now, id, side);
    }
}
