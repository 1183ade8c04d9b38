//! What the random runs have found, each as small as it gets.

use std::time::Duration;

use e2e::{Cluster, DEADLINE, Node, eventually, start_alone};

use super::http::Connection;

const PATIENCE: Duration = Duration::from_secs(10);

#[test]
fn a_node_that_joins_knows_the_tags_of_its_cluster() {
    let mut cluster = Cluster::new("independent-joining", 1);
    cluster.start(0);
    cluster.nodes[0].wait_ready();
    let mut member = Connection::new(cluster.nodes[0].api_port);
    member.ask("PUT", "/kv/a", &[], Some(b"1"), PATIENCE).expect("it answers");
    let answer = member.ask("GET", "/kv/a", &[], None, PATIENCE).expect("it answers");
    let tag = answer.header("etag").expect("every read has one").to_owned();

    // Requests that arrive before the node is a member wait until it is one.
    let mut joiner = Node::new("n2", cluster.directory());
    start_alone(&mut joiner, &["--join", &format!("127.0.0.1:{}", cluster.nodes[0].peer_port)]);
    let mut connection = Connection::new(joiner.api_port);
    let answer = eventually("the new node answers", DEADLINE, || {
        let condition = [("If-None-Match", tag.clone())];
        let answer = connection.ask("PUT", "/kv/a", &condition, Some(b"2"), PATIENCE);
        answer.map_err(|failure| format!("{failure:?}")).and_then(|answer| match answer.status {
            503 => Err(answer.text().to_owned()),
            _ => Ok(answer),
        })
    });
    assert_eq!(answer.status, 412, "the key has the tag {tag}: {}", answer.text());
    assert_eq!(answer.header("etag"), Some(tag.as_str()));
}

#[test]
fn a_stale_read_has_conditions_too() {
    let mut cluster = Cluster::new("independent-stale", 1);
    cluster.start(0);
    cluster.nodes[0].wait_ready();
    let mut node = Connection::new(cluster.nodes[0].api_port);
    node.ask("PUT", "/kv/a", &[], Some(b"1"), PATIENCE).expect("it answers");
    for target in ["/kv/a", "/kv/a?consistency=stale"] {
        let condition = [("If-None-Match", "\"1\"".to_owned())];
        let answer = node.ask("GET", target, &condition, None, PATIENCE).expect("it answers");
        assert_eq!(answer.status, 304, "{target}");
    }
}
