//! A write whose response exceeds what the replicas build: it is delivered whole, or the write is not applied.

use std::time::Duration;

use e2e::http2::{Client, LARGE_WINDOW, field};
use e2e::{Cluster, http};

const TIMEOUT: Duration = Duration::from_secs(60);
const JOBS: usize = 36;
const JOB_BYTES: usize = 1_000_000;

fn put_jobs(client: &mut Client) {
    for job in 0..JOBS {
        let put = [field(1, format!("job/{job:02}").as_bytes()), field(2, &vec![b'1'; JOB_BYTES])].concat();
        assert!(client.call("KV/Put", &put) > 0);
    }
}

fn all_jobs() -> Vec<u8> {
    [field(1, b"job/"), field(2, b"job0")].concat()
}

/// A `DeleteRange` with `prev_kv`.
fn take_jobs() -> Vec<u8> {
    [all_jobs(), vec![3 << 3, 1]].concat()
}

#[test]
fn follower_delivers_all_values_of_a_large_delete() {
    let cluster = Cluster::started("large-delete", 3);
    let follower = (cluster.wait_leader() + 1) % 3;
    let mut client = Client::connect(cluster.nodes[follower].api_port, LARGE_WINDOW);
    put_jobs(&mut client);

    let delivered = client.call("KV/DeleteRange", &take_jobs());
    assert_eq!(delivered / JOB_BYTES, JOBS);
    let left = client.call("KV/Range", &all_jobs());
    assert!((1..100).contains(&left), "{left} bytes");
}

#[test]
fn transaction_delivers_all_its_reads() {
    let cluster = Cluster::started("large-txn", 1);
    let port = cluster.nodes[0].api_port;
    cluster.put(0, "a", &format!("\"{}\"", "x".repeat(JOB_BYTES)));

    let gets = r#"{"get": {"key": "a"}}, "#.repeat(JOBS);
    let txn = format!(r#"{{"then": [{gets} {{"put": {{"key": "a", "value": 1}}}}]}}"#);
    let response = http::Client::new(port, TIMEOUT).send("POST", "/txn", Some(txn.as_bytes())).expect("a response");
    assert_eq!((response.status, response.text().len() / JOB_BYTES), (200, JOBS));
    assert_eq!(http::get(port, "/kv/a").expect("a response").text(), "1");
}

#[test]
fn delete_whose_response_can_never_fit_is_not_applied() {
    let cluster = Cluster::with_memory_limit("unfit-delete", 256);
    let port = cluster.nodes[0].api_port;
    let mut client = Client::connect(port, LARGE_WINDOW);
    put_jobs(&mut client);

    // The gateway reports the gRPC code and message. The range is that of `all_jobs`.
    let delete = br#"{"key": "am9iLw==", "range_end": "am9iMA==", "prev_kv": true}"#;
    let status = http::Client::new(port, TIMEOUT).send("POST", "/v3/kv/deleterange", Some(delete)).expect("a response");
    let status = status.json();
    assert_eq!(status["code"], 8, "RESOURCE_EXHAUSTED: {status}");
    assert!(status.to_string().contains("request not applied: its response would exceed 32 MiB"), "{status}");
    assert_eq!(client.call("KV/Range", &all_jobs()) / JOB_BYTES, JOBS);
}

/// The history cannot show whether this transaction deleted the key, or followed another that did.
#[test]
fn transaction_whose_response_cannot_be_rebuilt_is_reported_as_applied() {
    let cluster = Cluster::started("lost-response", 1);
    let port = cluster.nodes[0].api_port;
    let mut client = http::Client::new(port, TIMEOUT);
    cluster.put(0, "a", &format!("\"{}\"", "x".repeat(JOB_BYTES)));
    cluster.put(0, "b", "1");
    cluster.put(0, "c", "2");

    let gets = r#"{"get": {"key": "a"}}, "#.repeat(JOBS);
    let txn = format!(r#"{{"then": [{gets} {{"delete": {{"key": "b"}}}}]}}"#);
    let response = client.send("POST", "/txn", Some(txn.as_bytes())).expect("a response");
    assert_eq!((response.status, response.problem().as_deref()), (409, Some("answer-not-kept")));
    let problem = response.json();
    assert!(problem["outcome"] == "applied" && problem["succeeded"] == true, "{problem}");
    assert_eq!(http::get(port, "/kv/b").expect("a response").status, 404);

    // The gateway reports the gRPC code and message. The keys are `a` and `c`.
    let ranges = r#"{"request_range": {"key": "YQ=="}}, "#.repeat(JOBS);
    let txn = format!(r#"{{"success": [{ranges} {{"request_delete_range": {{"key": "Yw=="}}}}]}}"#);
    let status = client.send("POST", "/v3/kv/txn", Some(txn.as_bytes())).expect("a response").json();
    let revision = problem["revision"].as_u64().expect("a revision") + 1;
    assert_eq!(status["code"], 9, "FAILED_PRECONDITION is not retried: {status}");
    assert!(status.to_string().contains(&format!("the write was applied at revision {revision},")), "{status}");
    assert_eq!(http::get(port, "/kv/c").expect("a response").status, 404);
}
