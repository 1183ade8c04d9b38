//! The steps that stop a node, and start it again.

use futures_util::FutureExt;
use futures_util::future::join3;
use quorate::{Bytes, WriteError, typed};
use quorate_check::history::Violation;

use crate::applications::host::{Host, StepResult, failed, require};
use crate::applications::library::journal::{self, Journal};

const STOPS: &str = "Node::stop drains the writes in flight, and every call returns when the node has stopped";
const STOPPED_NODE_REJECTS: &str = "a stopped node rejects writes, and ends every wait";
const RESUMES: &str = "a stopped node starts again with its id and its writes";

/// The number of the write that is in flight during the stop.
const LAST_NUMBER: u64 = 999;

pub(super) async fn stop_and_restart(host: &Host) -> Result<(), Violation> {
    host.step(STOPS, stop).await?;
    host.step(STOPPED_NODE_REJECTS, check_stopped).await?;
    let id = host.node.node_id();
    let check = |host: Host| async move {
        require(host.node.node_id() == id, &format!("has the id {} instead of {id}", host.node.node_id()))?;
        host.node.ready().await.map_err(failed("ready"))?;
        let numbers = typed::Node::<Journal, _>::new(host.node).read(journal::numbers).await.map_err(failed("read"))?;
        require(numbers.last() == Some(&LAST_NUMBER), "lacks the write that was in flight during the stop")
    };
    host.restart().await?.step(RESUMES, check).await
}

async fn stop(host: Host) -> StepResult {
    host.count("calls of Node::stop");
    let node = typed::Node::<Journal, _>::new(host.node);
    require(node.stopped().now_or_never().is_none(), "returns from stopped while it runs")?;
    let command = journal::append(LAST_NUMBER, String::new());
    let stop = || async {
        node.stop().await.map_err(failed("stop"))?;
        require(node.stopped().now_or_never().is_some_and(|it| it.is_ok()), "returns from stop before it has stopped")
    };
    let (written, first, second) = join3(node.write(&command), stop(), stop()).await;
    written.map_err(failed("a write that began before the stop"))?;
    first.and(second).and(stop().await)
}

async fn check_stopped(host: Host) -> StepResult {
    let node = &host.node;
    require(node.health().live.is_err(), "is live")?;
    require(matches!(node.write(Bytes::new()).await, Err(WriteError::NotApplied(_))), "does not reject a write")?;
    require(node.ready().await.is_err(), "becomes ready")?;
    require(node.while_leader(|_| async {}).await.is_err(), "runs a leader task")?;
    // Each watch may first return its last value.
    let mut leadership = node.leadership();
    leadership.changed().await;
    require(leadership.changed().await.is_none(), "reports changes of the leadership")?;
    let mut applied = node.applied();
    applied.changed().await;
    require(applied.changed().await.is_none(), "reports applied entries")
}
