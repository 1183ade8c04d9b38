//! Per-peer traffic metrics, over all inbound and outbound connections.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use bytes::{Bytes, BytesMut};
use quorate_core::NodeId;

use crate::platform::net::{ReadHalf, WriteHalf};
use crate::sync::lock;
use crate::sync::timings::Histogram;

/// The counters of all peers.
#[derive(Debug, Default)]
pub(crate) struct TrafficStats(Mutex<BTreeMap<NodeId, Arc<PeerTraffic>>>);

/// The counters of one peer: see [`PeerMetrics`](crate::PeerMetrics).
#[derive(Debug, Default)]
pub(crate) struct PeerTraffic {
    pub(crate) sent_bytes: AtomicU64,
    pub(crate) received_bytes: AtomicU64,
    pub(crate) failures: AtomicU64,
    pub(crate) snapshots_sent: AtomicU64,
    pub(crate) round_trips: Histogram,
}

impl TrafficStats {
    pub(crate) fn of(&self, peer: NodeId) -> Arc<PeerTraffic> {
        lock(&self.0).entry(peer).or_default().clone()
    }

    /// Forgets non-members, unless they are connected: those may be about to join.
    pub(crate) fn retain(&self, is_member: impl Fn(&NodeId) -> bool) {
        lock(&self.0).retain(|id, traffic| is_member(id) || Arc::strong_count(traffic) > 1);
    }

    /// Wraps the halves of a connection so that they count their bytes.
    pub(super) fn meter<R, W>(&self, peer: NodeId, read: R, write: W) -> (MeteredHalf<R>, MeteredHalf<W>) {
        let traffic = self.of(peer);
        (MeteredHalf { half: read, traffic: traffic.clone() }, MeteredHalf { half: write, traffic })
    }
}

/// A half of a stream that counts its bytes.
pub(super) struct MeteredHalf<H> {
    half: H,
    traffic: Arc<PeerTraffic>,
}

impl<H: ReadHalf> ReadHalf for MeteredHalf<H> {
    async fn read(&mut self, buf: &mut BytesMut) -> io::Result<usize> {
        let bytes = self.half.read(buf).await?;
        self.traffic.received_bytes.fetch_add(bytes as u64, Relaxed);
        Ok(bytes)
    }
}

impl<H: WriteHalf> WriteHalf for MeteredHalf<H> {
    async fn write(&mut self, data: Vec<Bytes>) -> io::Result<()> {
        let bytes: usize = data.iter().map(Bytes::len).sum();
        self.half.write(data).await?;
        self.traffic.sent_bytes.fetch_add(bytes as u64, Relaxed);
        Ok(())
    }
}
