//! The activity `leader-tasks`: every process offers a task to `Store::while_leader`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate::inside::lock;
use quorate_sim::plan::PermanentFault;
use quorate_sim::platform::global_now;
use quorate_store::{Error, Fence};

use super::actor::{Actor, time_text};

const ONE_FENCE: &str = "a fence of the handle belongs to one node";
const NO_OVERLAP: &str = "a leader task of the handle is dropped before that of the next leader starts";
const RESULT: &str = "Store::while_leader returns the result of its task, or fails because the node stops";
const RESUMES: &str = "a leader task of the handle runs when there is a leader";

const TICK: Duration = Duration::from_millis(10);

/// After the recovery, some node runs its task.
pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    let began_ns = global_now();
    let resumed = async {
        while actor.records().led_ns.load(Ordering::Relaxed) <= began_ns {
            actor.store.sleep(TICK).await;
        }
    };
    actor.must(RESUMES, "a leader task on any node".to_owned(), resumed).await;
    Ok(())
}

pub(super) async fn lead(actor: Actor) {
    let name = actor.store.name();
    loop {
        let serial = actor.records().serial();
        let actor = &actor;
        let task = |fence| async move {
            work(actor, fence).await;
            serial
        };
        actor.count("calls of Store::while_leader");
        match actor.store.while_leader(task).await {
            Ok(result) => actor.ensure(RESULT, result == serial, || format!("{name} gets the result of another task")),
            Err(error) => {
                let is_ending = actor.process.node.is_ending();
                return actor.ensure(RESULT, is_ending, || format!("{name} continues, but gets the error: {error}"));
            }
        }
    }
}

async fn work(actor: &Actor, Fence { token, .. }: Fence) {
    let name = actor.store.name();
    let records = actor.records();
    let owner = lock(&records.fences).entry(token).or_insert_with(|| name.to_owned()).clone();
    actor.ensure(ONE_FENCE, owner == name, || format!("both {owner} and {name} get the fence {token}"));
    // Voters do not wait for a leader whose firewall refuses their connections.
    let has_firewall = records.plan.core.outsiders.iter().any(|(_, fault)| *fault == PermanentFault::Walled);
    let has_clock_steps = actor.has_clock_steps();
    for _ in 0..=actor.below(1_000) {
        let slept_ns = global_now();
        actor.store.sleep(TICK).await;
        records.led_ns.store(global_now(), Ordering::Relaxed);
        // A process that was paused may continue briefly.
        let was_paused = Duration::from_nanos(global_now() - slept_ns) > 2 * TICK;
        let is_excused = was_paused || has_clock_steps || (has_firewall && !actor.has_faults_ahead());
        let newest = lock(&records.fences).last_key_value().map(|(token, owner)| (*token, owner.clone()));
        if let Some((newest, successor)) = newest.filter(|(newest, _)| *newest > token) {
            actor.ensure(NO_OVERLAP, is_excused, || {
                let now = time_text(global_now());
                format!("at {now} the task of {name} runs with fence {token}, after {successor} got fence {newest}")
            });
        }
    }
}
