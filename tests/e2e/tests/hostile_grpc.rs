//! gRPC clients that request too much, finish nothing, or read nothing. They wait or get errors, the node stays within
//! its memory limit, and other clients are served. Demanding but well-behaved clients are served in full.

use e2e::http2::{Client, LARGE_WINDOW, field, message};
use e2e::{Cluster, DEADLINE, eventually};

/// A node with four large values, and a well-behaved client.
struct Fixture {
    cluster: Cluster,
    good: Client,
}

const VALUE_BYTES: usize = 256 << 10;
const LIMIT_MIB: u64 = 256;

impl Fixture {
    fn new(test: &str) -> Self {
        let cluster = Cluster::with_memory_limit(test, LIMIT_MIB);
        let mut good = Client::connect(cluster.nodes[0].api_port, LARGE_WINDOW);
        for key in [b"b1", b"b2", b"b3", b"b4"] {
            assert!(good.call("KV/Put", &put(key, VALUE_BYTES)) > 0);
        }
        Self { cluster, good }
    }

    fn connect(&self, window: u32) -> Client {
        Client::connect(self.cluster.nodes[0].api_port, window)
    }

    #[track_caller]
    fn assert_serves_within_the_limit(&mut self) {
        assert!(self.good.call("KV/Put", &put(b"good", VALUE_BYTES)) > 0, "a write is rejected");
        assert!(self.good.call("KV/Range", &large_values()) > 4 * VALUE_BYTES, "a listing is rejected");
        let peak = self.cluster.nodes[0].process().peak_mib();
        println!("the peak is {peak} MiB");
        assert!(peak < LIMIT_MIB, "{peak} MiB");
    }

    /// Waits until this many requests wait for memory of this kind.
    fn wait_for_queue(&self, kind: &str, requests: u64) {
        eventually("the requests wait", DEADLINE, || match self.cluster.nodes[0].waiting_for_memory(kind) {
            waiting if waiting >= requests => Ok(()),
            waiting => Err(format!("{waiting} of {requests}")),
        });
    }
}

fn put(key: &[u8], bytes: usize) -> Vec<u8> {
    [field(1, key), field(2, &vec![b'x'; bytes])].concat()
}

fn large_values() -> Vec<u8> {
    [field(1, b"b"), field(2, b"c")].concat()
}

fn watch() -> Vec<u8> {
    field(1, &field(1, b"watched"))
}

#[test]
fn five_thousand_watches_on_a_connection_are_served_and_twice_as_many_are_not() {
    let mut fixture = Fixture::new("grpc-streams");
    let mut client = fixture.connect(LARGE_WINDOW);
    for _ in 0..5_000 {
        client.start_call("Watch/Watch", &watch());
    }
    client.wait_for(5_000, |response| response.bytes > 0);
    fixture.good.call("KV/Put", &put(b"watched", 100));
    client.wait_for(5_000, |response| response.bytes > 100 && !response.has_ended);
    fixture.assert_serves_within_the_limit();
    for _ in 0..5_000 {
        client.start_call("Watch/Watch", &watch());
    }
    client.wait_for(10_000, |response| response.has_headers);
    assert!((2_500..4_000).contains(&client.count(|response| response.has_ended)));
    fixture.assert_serves_within_the_limit();
}

#[test]
fn streams_that_are_half_closed_too_early_get_errors() {
    let mut fixture = Fixture::new("grpc-half-closed");
    let mut client = fixture.connect(LARGE_WINDOW);
    let whole = message(&put(b"half", 10));
    for number in 0..10_000 {
        let id = client.open("KV/Put", 0);
        client.send(id, &whole[..number % whole.len()]);
        client.finish(id);
    }
    client.wait_for(10_000, |response| response.has_ended && response.bytes == 0);
    fixture.assert_serves_within_the_limit();
}

#[test]
fn half_closed_streams_count_until_their_responses_are_read() {
    let mut fixture = Fixture::new("grpc-small-responses");
    let mut client = fixture.connect(0);
    for _ in 0..19_000 {
        let id = client.start_call("KV/Range", &field(1, b"nothing"));
        client.finish(id);
    }
    client.wait_for(19_000, |response| response.has_headers);
    assert!(client.count(|response| response.has_ended) > 2_000);
    fixture.assert_serves_within_the_limit();
}

#[test]
fn reset_flood_leaks_nothing_and_spares_other_streams() {
    let mut fixture = Fixture::new("grpc-resets");
    let mut client = fixture.connect(1_000);
    let live = client.start_call("Watch/Watch", &watch());
    for _ in 0..15_000 {
        let watch = client.start_call("Watch/Watch", &watch());
        let range = client.start_call("KV/Range", &large_values());
        client.finish(range);
        client.cancel(watch);
        client.cancel(range);
    }
    assert!(client.call("KV/Put", &put(b"watched", 100)) > 0);
    client.wait("the event comes", |state| state.streams.get(&live).is_some_and(|response| response.bytes > 100));
    fixture.assert_serves_within_the_limit();
}

#[test]
fn metadata_is_limited_per_stream_and_in_total() {
    let mut fixture = Fixture::new("grpc-metadata");
    let mut endless = fixture.connect(LARGE_WINDOW);
    endless.open("KV/Range", 8 << 20);
    endless.wait("the connection is closed", |state| state.is_closed);
    let mut client = fixture.connect(LARGE_WINDOW);
    client.open("KV/Range", 65 << 10);
    client.wait_for(1, |response| response.has_ended);
    fixture.assert_serves_within_the_limit();
    for _ in 0..4_000 {
        client.open("Watch/Watch", 60 << 10);
    }
    client.wait_for(500, |response| response.has_ended);
    fixture.assert_serves_within_the_limit();
}

#[test]
fn incomplete_large_messages_stay_within_the_memory_limit() {
    let mut fixture = Fixture::new("grpc-unfinished");
    let mut client = fixture.connect(LARGE_WINDOW);
    let whole = message(&put(b"never", 1 << 20));
    let ids = Vec::from_iter((0..1_000).map(|_| client.open("KV/Put", 0)));
    for id in &ids {
        client.send(*id, &whole[..100]);
    }
    fixture.wait_for_queue("requests", 900);
    for id in &ids {
        client.flood(*id, &whole[100..500_000]);
    }
    fixture.assert_serves_within_the_limit();
}

#[test]
fn unread_ranges_stay_within_the_memory_limit() {
    let mut fixture = Fixture::new("grpc-unread");
    let mut client = fixture.connect(0);
    for _ in 0..1_000 {
        let id = client.start_call("KV/Range", &large_values());
        client.finish(id);
    }
    fixture.wait_for_queue("responses", 800);
    fixture.assert_serves_within_the_limit();
}

#[test]
fn unread_historical_watches_stay_within_the_memory_limit() {
    let mut fixture = Fixture::new("grpc-unread-watches");
    let mut client = fixture.connect(100);
    let from_the_first_revision = [3 << 3, 1];
    for _ in 0..1_000 {
        client.start_call("Watch/Watch", &field(1, &[&large_values()[..], &from_the_first_revision].concat()));
    }
    client.wait_for(1, |response| response.has_ended);
    fixture.assert_serves_within_the_limit();
}

#[test]
fn a_large_event_reaches_a_thousand_streams_and_does_not_stay_in_memory() {
    let mut fixture = Fixture::new("grpc-large-event");
    let mut client = fixture.connect(LARGE_WINDOW);
    for _ in 0..1_000 {
        client.start_call("Watch/Watch", &watch());
    }
    client.wait_for(1_000, |response| response.bytes > 0);
    fixture.good.call("KV/Put", &put(b"watched", 500_000));
    client.wait_for(1_000, |response| response.bytes > 500_000 && !response.has_ended);
    fixture.assert_serves_within_the_limit();
}

#[test]
fn every_keep_alive_of_a_burst_gets_a_response() {
    let mut fixture = Fixture::new("grpc-renewals");
    let mut client = fixture.connect(LARGE_WINDOW);
    let lease = [1 << 3, 7];
    let each = client.call("Lease/LeaseKeepAlive", &lease);
    let id = client.open("Lease/LeaseKeepAlive", 0);
    for _ in 0..30_000 {
        client.send(id, &message(&lease));
    }
    client.wait_for(1, |response| each > 0 && response.bytes == 30_000 * each);
    fixture.assert_serves_within_the_limit();
}
