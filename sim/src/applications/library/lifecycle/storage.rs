//! The steps that defragment a store, and restore a backup.

use std::sync::Arc;

use futures_util::stream;
use quorate::inside::{DynDisk, Platform, restore_on};
use quorate::{Bytes, Consistency, Fence, InitialState, typed};
use quorate_check::history::Violation;
use quorate_sim::platform::Machine;

use super::RESTORED;
use crate::applications::counters::Counters;
use crate::applications::host::{Host, StepResult, config, failed, require};
use crate::applications::library::journal::{self, Journal};

const BACKS_UP: &str = "a cluster without faults accepts a write and a backup";
const RETURNS_SPACE: &str = "Node::defragment returns the space of overwritten rows";
const RESTORES: &str = "a restored cluster has the writes of its backup, and higher fences";

/// The only number in the backup.
const BACKED_UP_NUMBER: u64 = 1;
/// The size of the note that is overwritten.
const GARBAGE_BYTES: usize = 32 << 10;

pub(super) struct Backup {
    pieces: Vec<Bytes>,
    /// The fence of the leader at the time.
    fence: Fence,
}

/// Leaves a large note in the state.
pub(super) async fn write_and_back_up(leader: &Host) -> Result<Backup, Violation> {
    let back_up = |host: Host| async move {
        write(&host, BACKED_UP_NUMBER, "g".repeat(GARBAGE_BYTES)).await?;
        let fence = current_fence(&host).await?;
        let mut parts = host.node.backup(Consistency::Linearizable).await.map_err(failed("backup"))?;
        let mut pieces = Vec::new();
        while let Some(piece) = parts.next_bytes().map_err(failed("next_bytes"))? {
            pieces.push(piece);
        }
        Ok(Backup { pieces, fence })
    };
    leader.step(BACKS_UP, back_up).await
}

pub(super) async fn defragment(host: &Host) -> Result<(), Violation> {
    let defragment = |host: Host| async move {
        let node = &host.node;
        // Makes the note durable on this node, with no other garbage.
        node.read(Consistency::Linearizable).await.map_err(failed("read"))?;
        node.defragment().await.map_err(failed("defragment"))?;
        let before = node.metrics().store_file_bytes;
        write(&host, BACKED_UP_NUMBER + 1, String::new()).await?;
        node.read(Consistency::Linearizable).await.map_err(failed("read"))?;
        node.defragment().await.map_err(failed("defragment"))?;
        let after = node.metrics().store_file_bytes;
        let text = format!("has a store of {after} B without a note of {GARBAGE_BYTES} B, and had {before} B with it");
        require(after + GARBAGE_BYTES as u64 / 2 <= before, &text)
    };
    host.step(RETURNS_SPACE, defragment).await
}

pub(super) async fn restore(machine: &Machine, backup: Backup, counters: &Arc<Counters>) -> Result<(), Violation> {
    let Backup { pieces, fence: old } = backup;
    let config = || config(RESTORED, InitialState::New);
    let restoring = machine.boot(move |platform| async move {
        let pieces = stream::iter(pieces.into_iter().map(Ok));
        restore_on(&DynDisk::new(platform.disk().clone()), &config(), None, pieces).await
    });
    let restored = restoring.await.expect("nothing kills it");
    restored.map_err(|error| Violation::new(RESTORES, format!("the restore fails: {error}"), []))?;
    let check = |host: Host| async move {
        let new = current_fence(&host).await?;
        require(new > old, &format!("has the fence {}, and the old cluster had {}", new.token, old.token))?;
        let numbers = typed::Node::<Journal, _>::new(host.node).read(journal::numbers).await.map_err(failed("read"))?;
        require(
            numbers == [BACKED_UP_NUMBER],
            &format!("has {} numbers instead of the one in its backup", numbers.len()),
        )
    };
    Host::boot(machine, config(), journal::machine(), counters).await?.step(RESTORES, check).await
}

async fn write(host: &Host, number: u64, note: String) -> StepResult {
    let node = typed::Node::<Journal, _>::new(host.node.clone());
    node.write(&journal::append(number, note)).await.map(drop).map_err(failed("write"))
}

async fn current_fence(host: &Host) -> StepResult<Fence> {
    host.node.while_leader(|fence| async move { fence }).await.map_err(failed("while_leader"))
}
