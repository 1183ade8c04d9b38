//! Minimal regression tests for bugs that the random runs found.

use std::time::Duration;

use e2e::{Cluster, DEADLINE, Node, eventually, start_node};

use super::http::Connection;

const TIMEOUT: Duration = Duration::from_secs(10);

#[test]
fn joining_node_uses_the_etags_of_its_cluster() {
    let mut cluster = Cluster::new("independent-joining", 1);
    cluster.start(0);
    cluster.nodes[0].wait_ready();
    let mut member = Connection::new(cluster.nodes[0].api_port);
    member.request("PUT", "/kv/a", &[], Some(b"1"), TIMEOUT).expect("the node responds");
    let response = member.request("GET", "/kv/a", &[], None, TIMEOUT).expect("the node responds");
    let tag = response.header("etag").expect("every read has one").to_owned();

    // Requests that arrive before the node is a member wait until it is one.
    let mut joiner = Node::new("n2", cluster.directory());
    start_node(&mut joiner, &["--join", &format!("127.0.0.1:{}", cluster.nodes[0].peer_port)]);
    let mut connection = Connection::new(joiner.api_port);
    let response = eventually("the new node responds", DEADLINE, || {
        let condition = [("If-None-Match", tag.clone())];
        let response = connection.request("PUT", "/kv/a", &condition, Some(b"2"), TIMEOUT);
        response.map_err(|failure| format!("{failure:?}")).and_then(|response| match response.status {
            503 => Err(response.text().to_owned()),
            _ => Ok(response),
        })
    });
    assert_eq!(response.status, 412, "the key has the tag {tag}: {}", response.text());
    assert_eq!(response.header("etag"), Some(tag.as_str()));
}

#[test]
fn stale_read_honours_preconditions() {
    let mut cluster = Cluster::new("independent-stale", 1);
    cluster.start(0);
    cluster.nodes[0].wait_ready();
    let mut node = Connection::new(cluster.nodes[0].api_port);
    node.request("PUT", "/kv/a", &[], Some(b"1"), TIMEOUT).expect("the node responds");
    for target in ["/kv/a", "/kv/a?consistency=stale"] {
        let condition = [("If-None-Match", "\"1\"".to_owned())];
        let response = node.request("GET", target, &condition, None, TIMEOUT).expect("the node responds");
        assert_eq!(response.status, 304, "{target}");
    }
}
