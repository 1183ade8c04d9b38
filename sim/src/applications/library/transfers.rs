//! Leader transfers, which every process requests until the faults end.

use quorate::MemberError;
use quorate::inside::lock;

use super::history::{NamedLeader, NamedTerm};
use super::process::Process;

const NEEDS_A_MEMBER: &str = "a transfer to a name that no member has is rejected";

/// The longest pause between two requests of a process, for each node of the cluster.
const PAUSE_MS_MAX: u64 = 700;
/// No node has this name.
const ABSENT: &str = "absent";

pub(super) async fn run(process: Process) {
    while process.pause(PAUSE_MS_MAX * u64::from(process.shared.plan.nodes)).await {
        let _in_flight = process.shared.requests.clone();
        let members = process.node.cluster().nodes;
        let member = members.get(process.between(0, members.len() as u64) as usize);
        match process.between(0, 9) {
            0..3 => transfer(&process, member.map(|it| it.member.name.as_str())).await,
            3..5 => transfer(&process, member.map(|it| it.id.to_string()).as_deref()).await,
            5..7 => transfer(&process, None).await,
            7..9 => {
                process.count("calls of Node::resign");
                process.node.resign().await;
            }
            _ => transfer_to_absent(&process).await,
        }
    }
}

async fn transfer(process: &Process, to: Option<&str>) {
    let call = process.begin("calls of Node::transfer_leadership");
    let term = NamedTerm::AtLeast(process.node.cluster().term);
    if let Ok(leader) = process.node.transfer_leadership(to).await {
        lock(&process.shared.history).leaders.push(NamedLeader { call, leader, term });
    }
}

async fn transfer_to_absent(process: &Process) {
    let outcome = match process.node.transfer_leadership(Some(ABSENT)).await {
        Ok(leader) => format!("the leader {leader}"),
        Err(error @ (MemberError::Unreachable(_) | MemberError::WouldLoseQuorum(_))) => error.to_string(),
        // The request may not reach the leader, or find it busy with another change.
        Err(_) => return,
    };
    process.report(NEEDS_A_MEMBER, &format!("responds to a transfer to \"{ABSENT}\" with: {outcome}"));
}
