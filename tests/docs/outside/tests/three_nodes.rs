//! The queue on three nodes in this process, on real disks and sockets.

use jobs::{Command, Jobs};
use quorate::NodeConfig;
use quorate::typed::Node;

#[tokio::test]
async fn the_most_urgent_job_is_done_first() {
    let mut nodes = Vec::new();
    for config in NodeConfig::local_cluster(3).expect("there are free ports") {
        nodes.push(Node::start(config, Jobs).await.expect("it starts"));
    }
    for (job, priority) in [("sweep", 3), ("cook", 1), ("eat", 2)] {
        nodes[0].write(&Command::Add { job: job.to_owned(), priority }).await.expect("it is added");
    }
    for (node, job) in nodes.iter().zip(["cook", "eat", "sweep"]) {
        assert_eq!(node.write(&Command::Take).await.expect("it is taken").as_deref(), Some(job));
    }
}
