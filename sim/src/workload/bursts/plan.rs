//! The memory limit, the data and the clients of a burst.
//!
//! Every request fits, and the clients stay within the stated limits: they open no more streams than the headroom
//! holds, and the slow and stalled ones cannot make another wait for a minute.

use std::fmt;
use std::time::Duration;

use quorate::Work;
use quorate_sim::SplitMix;
use quorate_store::inside::Budgets;

pub(super) const REQUEST_BYTES_MAX: usize = 256 << 10;
/// The keys that gets and lists read. No client changes them.
pub(super) const STORED_KEYS: usize = 4;
const SMALL_VALUE_BYTES: usize = 100;
const OPERATION_KINDS: u64 = 7;
const STREAMS_MAX: u64 = 40;
/// The requests of a client on a slow link, or of one that stalls.
const SLOW_OPERATIONS_MAX: u64 = 8;

pub(super) struct BurstPlan {
    pub(super) memory_bytes: u64,
    pub(super) step: Work,
    /// The size of the stored values and of the jobs.
    value_bytes: usize,
    /// The speed limit of each client host, in bytes per second. The first has none.
    pub(super) hosts: Vec<Option<u64>>,
    pub(super) clients: Vec<Client>,
    /// When the small requests are sent.
    pub(super) probe_delay: Duration,
}

/// Sends all of its operations at once: over gRPC on one connection, over REST on one each.
#[derive(Clone, Debug)]
pub(super) struct Client {
    pub(super) number: usize,
    pub(super) host: usize,
    pub(super) protocol: Protocol,
    pub(super) behaviour: Behaviour,
    pub(super) delay: Duration,
    /// The flow-control window of each of its HTTP/2 streams.
    pub(super) window_bytes: u32,
    /// Watch streams without a watcher, which it opens first.
    pub(super) idle_streams: usize,
    pub(super) operations: Vec<Operation>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Grpc,
    Rest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Behaviour {
    Honest,
    StopsReading,
    /// Sends half of each message.
    StopsSending,
    Disconnects(Duration),
}

/// A request, with what its response must contain.
#[derive(Clone, Debug)]
pub(super) enum Operation {
    /// Over REST, `is_chunked` omits the length.
    Put {
        key: String,
        bytes: usize,
        is_chunked: bool,
    },
    Get {
        key: String,
        bytes: usize,
    },
    /// Reads all stored keys. Over gRPC, a sorted range is held in memory, and another one may be sent in chunks.
    List {
        bytes: usize,
        is_sorted: bool,
    },
    /// Deletes a job, which only this response returns.
    Take {
        key: String,
        bytes: usize,
    },
    /// Puts a key and reads it several times, in one transaction.
    Echo {
        key: String,
        bytes: usize,
    },
    /// Reads the first keys that the burst puts, so its result may grow while it waits.
    ListNew,
    /// Receives the events that created the stored keys.
    Watch {
        bytes: usize,
    },
}

/// The value of a key. A response that mixes up two messages differs from it.
pub(super) fn value_of(key: &str, bytes: usize) -> Vec<u8> {
    let mut value = key.as_bytes().repeat(bytes.div_ceil(key.len()));
    value.truncate(bytes);
    value
}

pub(super) fn stored_key(number: usize) -> String {
    format!("stored/{number}")
}

impl BurstPlan {
    pub(super) fn draw(rng: &mut SplitMix) -> Self {
        let value_bytes = if rng.chance(200) { 128 << 10 } else { rng.between(20_000, 200_000) as usize };
        let small_step = Work { rows: 16, bytes: 8 << 10 };
        let step = if rng.chance(500) { small_step } else { Budgets::default().step };
        let hosts = vec![None, None, Some(rng.between(300_000, 2_000_000))];
        let mut plan =
            Self { memory_bytes: 12 << 20, step, value_bytes, hosts, clients: Vec::new(), probe_delay: delay(rng) };
        let mut streams_left = STREAMS_MAX;
        while streams_left > 0 && plan.clients.len() < 6 {
            let client = plan.draw_client(streams_left, rng);
            streams_left -= client.operations.len() as u64;
            plan.clients.push(client);
        }
        plan
    }

    /// The memory of clients, from the manual.
    pub(super) fn pool_bytes(&self) -> usize {
        self.memory_bytes as usize / 8 * 5
    }

    /// Writes the stored keys and the jobs.
    pub(super) fn loader(&self) -> Client {
        let operations = self.clients.iter().flat_map(|client| &client.operations);
        let jobs =
            operations.filter_map(|it| if let Operation::Take { key, .. } = it { Some(key.clone()) } else { None });
        let put = |key| Operation::Put { key, bytes: self.value_bytes, is_chunked: false };
        Client::honest((0..STORED_KEYS).map(stored_key).chain(jobs).map(put).collect())
    }

    /// Sends a small write on a new connection.
    pub(super) fn prober(&self) -> Client {
        Client::honest(vec![Operation::Put { key: "small".to_owned(), bytes: SMALL_VALUE_BYTES, is_chunked: false }])
    }

    fn draw_client(&self, streams_max: u64, rng: &mut SplitMix) -> Client {
        let number = self.clients.len();
        let host = rng.below(self.hosts.len() as u64) as usize;
        let protocol = if rng.chance(700) { Protocol::Grpc } else { Protocol::Rest };
        let behaviour = match rng.below(10) {
            // The first client is honest, so that every burst checks something.
            _ if number == 0 => Behaviour::Honest,
            0 | 1 => Behaviour::StopsReading,
            2 => Behaviour::StopsSending,
            3 => Behaviour::Disconnects(delay(rng)),
            _ => Behaviour::Honest,
        };
        let is_fast = self.hosts[host].is_none() && protocol == Protocol::Grpc && behaviour == Behaviour::Honest;
        let count = rng.between(1, if is_fast { STREAMS_MAX } else { SLOW_OPERATIONS_MAX }.min(streams_max));
        // Most bursts are of one kind, since only then they exhaust its memory.
        let usual_kind = rng.below(OPERATION_KINDS);
        let mut draw = |index| {
            let kind = if rng.chance(700) { usual_kind } else { rng.below(OPERATION_KINDS) };
            self.draw_operation(kind, protocol, format!("{number}-{index}"), rng)
        };
        let operations = (0..count).map(&mut draw).collect();
        // A window of whole slices can end just before a response does.
        let window_bytes = 16 << 10 << rng.below(8);
        let idle_streams = rng.below(4) as usize;
        Client { number, host, protocol, behaviour, delay: delay(rng) / 4, window_bytes, idle_streams, operations }
    }

    fn draw_operation(&self, kind: u64, protocol: Protocol, name: String, rng: &mut SplitMix) -> Operation {
        let bytes = self.value_bytes;
        match (kind, protocol) {
            (0, _) => {
                let bytes = if rng.chance(700) { bytes } else { rng.skewed(1, bytes as u64) as usize };
                Operation::Put { key: format!("put/{name}"), bytes, is_chunked: rng.chance(300) }
            }
            (1, _) => Operation::List { bytes, is_sorted: rng.chance(500) },
            (2, Protocol::Grpc) => Operation::Take { key: format!("job/{name}"), bytes },
            (3, Protocol::Grpc) => Operation::Watch { bytes },
            (4, Protocol::Grpc) => Operation::Echo { key: format!("put/{name}"), bytes },
            (5, Protocol::Grpc) => Operation::ListNew,
            _ => Operation::Get { key: stored_key(rng.below(STORED_KEYS as u64) as usize), bytes },
        }
    }
}

fn delay(rng: &mut SplitMix) -> Duration {
    Duration::from_millis(rng.skewed(1, 200))
}

impl Client {
    fn honest(operations: Vec<Operation>) -> Self {
        Self {
            number: 0,
            host: 0,
            protocol: Protocol::Grpc,
            behaviour: Behaviour::Honest,
            delay: Duration::ZERO,
            window_bytes: 1 << 20,
            idle_streams: 0,
            operations,
        }
    }
}

impl fmt::Display for BurstPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the burst has values of {} bytes, and these clients:", self.value_bytes)?;
        for Client { number, host, protocol, behaviour, operations, .. } in &self.clients {
            let link = self.hosts[*host].map_or_else(String::new, |speed| format!(" at {speed} B/s"));
            write!(
                f,
                "\n  {number}: {behaviour:?}, {} requests over {protocol:?} from host {host}{link}",
                operations.len()
            )?;
        }
        Ok(())
    }
}
