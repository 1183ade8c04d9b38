//! A gRPC client that writes raw HTTP/2 frames, so that it can misbehave as no library would. Headers are not decoded.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::eventually::{DEADLINE, eventually};
use crate::http;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
const INITIAL_WINDOW_SIZE: [u8; 2] = [0, 4];
const FRAME_BYTES_MAX: usize = 16 << 10;
/// The size of all windows until the server changes it.
const DEFAULT_WINDOW: usize = 65_535;
/// A flow-control window that no test exhausts.
pub const LARGE_WINDOW: u32 = 2_000_000_000;

/// What the server has sent on a stream.
#[derive(Clone, Copy, Debug, Default)]
pub struct StreamState {
    /// Whether the response headers have arrived.
    pub has_headers: bool,
    /// The body bytes received so far.
    pub bytes: usize,
    /// Whether the stream is complete or was reset. An end without a body means an error.
    pub has_ended: bool,
}

/// What the server has sent on a connection.
#[derive(Debug, Default)]
pub struct ConnectionState {
    /// The streams, by id.
    pub streams: BTreeMap<u32, StreamState>,
    /// Whether the connection is closed.
    pub is_closed: bool,
    window: usize,
    initial_stream_window: usize,
    /// For each stream, the server's window updates less the bytes sent.
    stream_credits: BTreeMap<u32, isize>,
}

impl ConnectionState {
    fn has_ended(&self, id: u32) -> bool {
        self.is_closed || self.streams.get(&id).is_some_and(|response| response.has_ended)
    }

    /// How many bytes flow control permits on a stream.
    fn capacity(&self, id: u32) -> usize {
        let credit = self.stream_credits.get(&id).copied().unwrap_or(0);
        self.window.min(self.initial_stream_window.saturating_add_signed(credit))
    }
}

/// A connection with a reader thread. Write errors are ignored: see [`ConnectionState::is_closed`].
#[derive(Debug)]
pub struct Client {
    socket: Arc<Mutex<TcpStream>>,
    state: Arc<Mutex<ConnectionState>>,
    next_id: u32,
}

impl Client {
    /// Connects to a node. Each stream gets a flow-control window of `window` bytes, which is never replenished.
    #[allow(clippy::disallowed_methods, reason = "there is no executor in these tests")]
    pub fn connect(port: u16, window: u32) -> Self {
        let mut socket = http::connect(http::localhost(port), DEADLINE).expect("it listens");
        socket.set_read_timeout(None).expect("it is a socket");
        socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").expect("it is connected");
        let reader = BufReader::new(socket.try_clone().expect("it is a socket"));
        let socket = Arc::new(Mutex::new(socket));
        write(&socket, SETTINGS, 0, 0, &[&INITIAL_WINDOW_SIZE[..], &window.to_be_bytes()].concat());
        write(&socket, WINDOW_UPDATE, 0, 0, &LARGE_WINDOW.to_be_bytes());
        let state =
            ConnectionState { window: DEFAULT_WINDOW, initial_stream_window: DEFAULT_WINDOW, ..Default::default() };
        let state = Arc::new(Mutex::new(state));
        let client = Self { socket: socket.clone(), state: state.clone(), next_id: 1 };
        std::thread::spawn(move || {
            let _ = read_frames(reader, &socket, &state);
            lock(&state).is_closed = true;
        });
        client
    }

    /// Opens a stream for a method such as `KV/Put`, with `metadata_bytes` of metadata. Returns the stream id.
    pub fn open(&mut self, method: &str, metadata_bytes: usize) -> u32 {
        let id = self.next_id;
        let path = format!("/etcdserverpb.{method}");
        let metadata = "m".repeat(metadata_bytes);
        self.next_id += 2;
        let pseudo = [(":method", "POST"), (":scheme", "http"), (":authority", "localhost"), (":path", &path)];
        let headers = pseudo.into_iter().chain([("content-type", "application/grpc"), ("note", &metadata)]);
        let block = Vec::from_iter(headers.flat_map(|(name, value)| [vec![0], literal(name), literal(value)])).concat();
        let last = (block.len() - 1) / FRAME_BYTES_MAX;
        // A header block must not be interleaved with other frames.
        let mut socket = lock(&self.socket);
        for (number, part) in block.chunks(FRAME_BYTES_MAX).enumerate() {
            let kind = if number == 0 { HEADERS } else { CONTINUATION };
            let _ = socket.write_all(&frame(kind, if number == last { END_HEADERS } else { 0 }, id, part));
        }
        id
    }

    /// Sends request data as flow control permits, unless the stream has ended.
    pub fn send(&self, id: u32, bytes: &[u8]) {
        self.send_within(|state| state.capacity(id), id, bytes);
    }

    /// As [`send`](Self::send), but ignores the stream's window.
    pub fn flood(&self, id: u32, bytes: &[u8]) {
        self.send_within(|state| state.window, id, bytes);
    }

    fn send_within(&self, window: impl Fn(&ConnectionState) -> usize, id: u32, bytes: &[u8]) {
        for part in bytes.chunks(FRAME_BYTES_MAX) {
            self.wait("the window opens", |state| window(state) >= part.len() || state.has_ended(id));
            let mut state = lock(&self.state);
            if state.has_ended(id) {
                return;
            }
            state.window -= part.len();
            *state.stream_credits.entry(id).or_default() -= part.len().cast_signed();
            drop(state);
            write(&self.socket, DATA, 0, id, part);
        }
    }

    /// Closes the client's half of a stream.
    pub fn finish(&self, id: u32) {
        write(&self.socket, DATA, END_STREAM, id, &[]);
    }

    /// Cancels a request by resetting its stream.
    pub fn cancel(&self, id: u32) {
        write(&self.socket, RESET, 0, id, &8_u32.to_be_bytes());
    }

    /// Opens a stream and sends the first message. Returns the stream id.
    pub fn start_call(&mut self, method: &str, fields: &[u8]) -> u32 {
        let id = self.open(method, 0);
        self.send(id, &message(fields));
        id
    }

    /// Makes a unary call. Returns the length of the response, or 0 for an error.
    pub fn call(&mut self, method: &str, fields: &[u8]) -> usize {
        let id = self.start_call(method, fields);
        self.finish(id);
        self.wait(method, |state| state.has_ended(id));
        lock(&self.state).streams.remove(&id).unwrap_or_default().bytes
    }

    /// The number of streams that match the predicate.
    pub fn count(&self, is: impl Fn(&StreamState) -> bool) -> usize {
        lock(&self.state).streams.values().filter(|response| is(response)).count()
    }

    /// Waits until at least `responses` streams match the predicate.
    pub fn wait_for(&self, responses: usize, is: impl Fn(&StreamState) -> bool) {
        let mut before = 0;
        // The deadline applies to each step of progress: thousands of responses take long on a busy machine.
        while before < responses {
            before = eventually("more responses arrive", DEADLINE, || match self.count(&is) {
                count if count > before => Ok(count),
                count => Err(format!("{count} of {responses}; closed: {}", lock(&self.state).is_closed)),
            });
        }
    }

    /// Waits until the predicate holds.
    pub fn wait(&self, what: &str, holds: impl Fn(&ConnectionState) -> bool) {
        eventually(what, DEADLINE, || holds(&lock(&self.state)).then_some(()).ok_or_else(|| "not yet".to_owned()));
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // The server may have closed the socket.
        let _ = lock(&self.socket).shutdown(Shutdown::Both);
    }
}

/// Encodes a length-delimited protobuf field.
pub fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2][..], &varint(bytes.len()), bytes].concat()
}

/// Adds gRPC's length prefix to a message.
pub fn message(fields: &[u8]) -> Vec<u8> {
    [&[0][..], &(fields.len() as u32).to_be_bytes(), fields].concat()
}

fn read_frames(mut reader: impl Read, socket: &Mutex<TcpStream>, state: &Mutex<ConnectionState>) -> io::Result<()> {
    let number = |bytes: &[u8]| bytes.iter().fold(0, |number, byte| number << 8 | usize::from(*byte));
    loop {
        let mut head = [0; 9];
        reader.read_exact(&mut head)?;
        let mut payload = vec![0; number(&head[..3])];
        let kind = head[3];
        let flags = head[4];
        let id = number(&head[5..]);
        reader.read_exact(&mut payload)?;
        match kind {
            SETTINGS if flags != ACK => {
                if let Some(setting) = payload.chunks(6).find(|setting| setting.starts_with(&INITIAL_WINDOW_SIZE)) {
                    lock(state).initial_stream_window = number(&setting[INITIAL_WINDOW_SIZE.len()..]);
                }
                write(socket, SETTINGS, ACK, 0, &[]);
            }
            PING => write(socket, PING, ACK, 0, &payload),
            WINDOW_UPDATE if id == 0 => lock(state).window += number(&payload),
            WINDOW_UPDATE => {
                *lock(state).stream_credits.entry(id as u32).or_default() += number(&payload).cast_signed();
            }
            DATA | HEADERS | RESET => {
                let mut state = lock(state);
                let response = state.streams.entry(id as u32).or_default();
                response.has_headers |= kind == HEADERS;
                response.bytes += if kind == DATA { payload.len() } else { 0 };
                response.has_ended |= kind == RESET || flags & END_STREAM != 0;
            }
            _ => {}
        }
    }
}

fn write(socket: &Mutex<TcpStream>, kind: u8, flags: u8, id: u32, payload: &[u8]) {
    let _ = lock(socket).write_all(&frame(kind, flags, id, payload));
}

fn frame(kind: u8, flags: u8, id: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &id.to_be_bytes(), payload].concat()
}

/// Encodes an HPACK string literal without Huffman coding.
fn literal(text: &str) -> Vec<u8> {
    let rest = text.len().checked_sub(127).map(varint).unwrap_or_default();
    [&[text.len().min(127) as u8][..], &rest, text.as_bytes()].concat()
}

fn varint(number: usize) -> Vec<u8> {
    if number < 128 { vec![number as u8] } else { [vec![number as u8 | 128], varint(number >> 7)].concat() }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
