//! Messages, assembled from the bytes that were sent and the numbers of bytes that arrived.
//!
//! A connection carries bytes in order. So the n-th frame in one direction has arrived when as many bytes
//! were read as the stream has up to its end.

use std::collections::{BTreeMap, VecDeque};

use bytes::BytesMut;
use quorate_core::wire::{FRAME_BYTES_MAX, Frame, FrameKind, decode_frame};

use super::wire::{FrameContext, FrameSummary, TrafficKind, describe};
use crate::trace::Recorded;

/// The outcome of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeliveryStatus {
    /// The message arrived.
    Arrived,
    /// The message arrived, but slowly, or its link was closed meanwhile.
    Late,
    /// Its connection was reset.
    Reset,
    /// The receiving or the sending process ended.
    Died,
    /// The message was still in flight when the run ended.
    InFlight,
}

impl DeliveryStatus {
    /// The name that the page shows.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Arrived => "arrived",
            Self::Late => "late",
            Self::Reset => "reset",
            Self::Died => "died",
            Self::InFlight => "in flight",
        }
    }
}

/// One frame from one node to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TracedMessage {
    pub(super) from: u32,
    pub(super) to: u32,
    /// When its last byte was given to the network, in nanoseconds.
    pub(super) sent: u64,
    /// When it arrived, or when its loss was certain, in nanoseconds.
    pub(super) ended: u64,
    pub(super) status: DeliveryStatus,
    pub(super) bytes: u64,
    pub(super) summary: FrameSummary,
}

/// A message that takes longer than this, in nanoseconds, is late.
const LATE: u64 = 50_000_000;

/// The frames in one direction of a connection.
#[derive(Default)]
struct FrameStream {
    unread: BytesMut,
    /// Bytes of all whole frames so far.
    framed: u64,
    delivered: u64,
    /// Indexes of messages, each with the number of bytes that must have arrived.
    waiting: VecDeque<(usize, u64)>,
    /// The stream has bytes that are not a frame: nothing after them can be decoded.
    garbled: bool,
}

/// A connection's number, and whether this is the direction away from the node that connected.
type StreamKey = (u64, bool);

/// Whether a link from one node to another was closed at some time between two times.
pub(super) type IsLinkClosed<'a> = dyn Fn(u32, u32, u64, u64) -> bool + 'a;

#[derive(Default)]
struct MessageAssembler {
    streams: BTreeMap<StreamKey, FrameStream>,
    /// Connection, direction and stream id → for each append without a response, whether it was a heartbeat.
    appends: BTreeMap<(u64, bool, u64), VecDeque<bool>>,
    /// The label of the direction away from the node that connected, for each connection.
    dialled: BTreeMap<u64, String>,
    messages: Vec<TracedMessage>,
    /// When connections broke.
    resets: BTreeMap<u64, Vec<u64>>,
    /// When processes ended, by node.
    ends: BTreeMap<u32, Vec<u64>>,
    /// The connection of each message.
    connections: Vec<u64>,
}

/// All messages, in the order in which they were sent. `recorded` is in time order.
pub(super) fn assemble(
    recorded: &[Recorded],
    context: FrameContext<'_>,
    end: u64,
    closed: &IsLinkClosed<'_>,
) -> Vec<TracedMessage> {
    let mut assembler = MessageAssembler::default();
    for event in recorded {
        match event.kind {
            "net send" => assembler.sent(event, context),
            "net deliver" => assembler.delivered(event),
            "net reset" | "net bounce" => assembler.resets.entry(event.numbers[0]).or_default().push(event.at),
            "net kill" => assembler.ends.entry(event.node).or_default().push(event.at),
            _ => {}
        }
    }
    assembler.finish(end, closed)
}

/// `n1>n2`
fn ends_of(label: &str) -> Option<(u32, u32)> {
    let (from, to) = label.split_once('>')?;
    Some((from.strip_prefix('n')?.parse().ok()?, to.strip_prefix('n')?.parse().ok()?))
}

impl MessageAssembler {
    fn sent(&mut self, event: &Recorded, context: FrameContext<'_>) {
        let Some((from, to)) = ends_of(&event.subject) else { return };
        let [connection, side] = event.numbers;
        let dials = side == 0;
        let dialled = if dials { event.subject.clone() } else { format!("n{to}>n{from}") };
        self.dialled.entry(connection).or_insert(dialled);
        let stream = self.streams.entry((connection, dials)).or_default();
        stream.unread.extend_from_slice(&event.payload);
        let frames: Vec<_> = std::iter::from_fn(|| stream.next()).collect();
        for (frame, bytes, up_to) in frames {
            let summary = match frame {
                Some(frame) => self.summarize((connection, dials), &frame, context),
                None => FrameSummary { kind: TrafficKind::Control, text: format!("{bytes} B that are not a frame") },
            };
            let stream = self.streams.entry((connection, dials)).or_default();
            stream.waiting.push_back((self.messages.len(), up_to));
            let sent = event.at;
            let ended = event.at;
            self.messages.push(TracedMessage {
                from,
                to,
                sent,
                ended,
                status: DeliveryStatus::InFlight,
                bytes,
                summary,
            });
            self.connections.push(connection);
        }
    }

    /// Responses on a stream come in request order, which shows which of them belong to heartbeats.
    fn summarize(&mut self, (connection, dials): StreamKey, frame: &Frame, context: FrameContext<'_>) -> FrameSummary {
        let is_append = frame.what == 0;
        if frame.kind == FrameKind::StreamReply && is_append {
            let heartbeats = self.appends.get_mut(&(connection, !dials, frame.id)).and_then(VecDeque::pop_front);
            return describe(frame, context, heartbeats.unwrap_or(false));
        }
        let summary = describe(frame, context, false);
        if frame.kind == FrameKind::StreamItem && is_append {
            let heartbeats = self.appends.entry((connection, dials, frame.id)).or_default();
            heartbeats.push_back(summary.kind == TrafficKind::Heartbeat);
        }
        summary
    }

    fn delivered(&mut self, event: &Recorded) {
        let [connection, bytes] = event.numbers;
        let dials = self.dialled.get(&connection).is_none_or(|dialled| *dialled == event.subject);
        let Some(stream) = self.streams.get_mut(&(connection, dials)) else { return };
        stream.delivered += bytes;
        while let Some((index, _)) = stream.waiting.pop_front_if(|(_, up_to)| *up_to <= stream.delivered) {
            let message = &mut self.messages[index];
            message.ended = event.at;
            message.status = DeliveryStatus::Arrived;
        }
    }

    fn finish(mut self, end: u64, closed: &IsLinkClosed<'_>) -> Vec<TracedMessage> {
        for (message, connection) in self.messages.iter_mut().zip(&self.connections) {
            let TracedMessage { from, to, sent, ended, .. } = *message;
            if message.status == DeliveryStatus::Arrived {
                if ended - sent > LATE || closed(from, to, sent, ended) {
                    message.status = DeliveryStatus::Late;
                }
                continue;
            }
            let first = |times: Option<&Vec<u64>>| times.into_iter().flatten().copied().find(|at| *at >= sent);
            let reset = first(self.resets.get(connection)).map(|at| (at, DeliveryStatus::Reset));
            let died = [to, from].map(|node| first(self.ends.get(&node)).map(|at| (at, DeliveryStatus::Died)));
            let statuses = reset.into_iter().chain(died.into_iter().flatten());
            (message.ended, message.status) =
                statuses.min_by_key(|(at, _)| *at).unwrap_or((end.max(sent), DeliveryStatus::InFlight));
        }
        self.messages
    }
}

impl FrameStream {
    /// The next whole frame, its length, and the number of bytes up to its end. Bytes that are not a frame are taken as
    /// one piece.
    fn next(&mut self) -> Option<(Option<Frame>, u64, u64)> {
        let before = self.unread.len();
        let frame = if self.garbled {
            None
        } else {
            decode_frame(&mut self.unread, FRAME_BYTES_MAX).unwrap_or_else(|_| {
                self.garbled = true;
                None
            })
        };
        if self.garbled {
            self.unread.clear();
        }
        let bytes = (before - self.unread.len()) as u64;
        self.framed += bytes;
        (bytes > 0).then_some((frame, bytes, self.framed))
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::wire::encode_frame;

    use super::*;
    use crate::timeline::wire::NamesById;

    fn event(at: u64, node: u32, kind: &'static str, subject: &str, numbers: [u64; 2], payload: Vec<u8>) -> Recorded {
        Recorded { at, node, kind, subject: subject.to_owned(), numbers, payload }
    }

    fn frame() -> Vec<u8> {
        encode_frame(FrameKind::Ping, 0, 0, vec![]).unwrap().concat()
    }

    fn statuses(recorded: &[Recorded], closed: &IsLinkClosed<'_>) -> Vec<(u64, u64, DeliveryStatus)> {
        let messages = assemble(recorded, FrameContext::of(&NamesById::new()), 1_000, closed);
        messages.iter().map(|message| (message.sent, message.ended, message.status)).collect()
    }

    #[test]
    fn a_frame_arrives_with_its_last_byte() {
        let len = frame().len() as u64;
        let two = [frame(), frame()].concat();
        let recorded = [
            event(10, 1, "net send", "n1>n2", [4, 0], two[..25].to_vec()),
            event(11, 1, "net send", "n1>n2", [4, 0], two[25..].to_vec()),
            event(12, 2, "net send", "n2>n1", [4, 1], frame()),
            event(20, 2, "net deliver", "n1>n2", [4, len - 1], vec![]),
            event(30, 2, "net deliver", "n1>n2", [4, 1], vec![]),
            event(40, 1, "net deliver", "n2>n1", [4, len], vec![]),
        ];
        let open = |_, _, _, _| false;
        assert_eq!(
            statuses(&recorded, &open),
            [
                (10, 30, DeliveryStatus::Arrived),
                (11, 1_000, DeliveryStatus::InFlight),
                (12, 40, DeliveryStatus::Arrived)
            ]
        );
        let closed = |from, _, _, _| from == 2;
        assert_eq!(statuses(&recorded, &closed)[2], (12, 40, DeliveryStatus::Late));
    }

    #[test]
    fn undelivered_message_has_a_reason() {
        let send = |at, connection| event(at, 1, "net send", "n1>n2", [connection, 0], frame());
        let open = |_, _, _, _| false;
        let reset = [send(10, 4), send(10, 5), event(15, 2, "net reset", "", [4, 16], vec![])];
        assert_eq!(statuses(&reset, &open), [(10, 15, DeliveryStatus::Reset), (10, 1_000, DeliveryStatus::InFlight)]);
        let killed =
            [event(5, 2, "net kill", "", [1, 0], vec![]), send(10, 4), event(20, 2, "net kill", "", [2, 0], vec![])];
        assert_eq!(statuses(&killed, &open), [(10, 20, DeliveryStatus::Died)]);
    }

    #[test]
    fn undecodable_bytes_are_shown_by_length() {
        let recorded = [
            event(10, 1, "net send", "n1>n2", [4, 0], vec![1; 30]),
            event(11, 1, "net send", "n1>n2", [4, 0], vec![1; 5]),
            event(20, 2, "net deliver", "n1>n2", [4, 35], vec![]),
        ];
        let messages = assemble(&recorded, FrameContext::of(&NamesById::new()), 1_000, &|_, _, _, _| false);
        let texts: Vec<_> = messages.iter().map(|message| (message.summary.text.as_str(), message.status)).collect();
        assert_eq!(
            texts,
            [
                ("30 B that are not a frame", DeliveryStatus::Arrived),
                ("5 B that are not a frame", DeliveryStatus::Arrived)
            ]
        );
    }
}
