//! The activity `elections`: campaigns, the winner's value, and observers.

use std::sync::{Arc, Mutex};

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use model::api::ByteString;
use model::api::kv::KeyValue;
use model::timeline::Timeline;
use quorate::inside::lock;
use quorate_store::{Entry, Error};

use super::actor::{Actor, Call, require};
use super::data::{compare_entry, entry_text, key_value, quoted};
use super::locks::shared::{self, Method};
use super::locks::{self, Held, holder};
use super::writes::{Reported, only_if, put};

const PUBLISHED: &str = "the winner of an election publishes its value";
const ELECTED: &str = "Store::elected returns a winner from the time of its call";
const OBSERVED: &str = "an observer of the handle reports the winners and their values in order";
const CATCHES_UP: &str = "an observer of the handle reports the current winner soon";
const FOREIGN: &str = "a campaign fails with the name of an older key that is no candidate";

const NAME: &str = "election";

/// An observer whose winners are judged after the run, also if its process dies.
struct Observer<'a> {
    actor: &'a Actor,
    stream: BoxStream<'static, Result<Entry, Error>>,
    call: Call,
    winners: Arc<Mutex<Vec<KeyValue>>>,
}

pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    if !actor.is_final && actor.chance(200) {
        return read_winner(actor).await;
    }
    if !actor.is_final && actor.chance(80) {
        return campaign_behind_foreign_key(actor).await;
    }
    let Some(held) = campaign(actor).await? else { return Ok(()) };
    if actor.is_final || actor.chance(500) {
        proclaim_and_observe(actor, &held).await?;
    } else {
        held.work(actor).await?;
        proclaim(actor, &held).await?;
    }
    if actor.chance(300) {
        read_winner(actor).await?;
    }
    held.leave(actor).await
}

/// Observes the election for as long as the process runs.
pub(super) async fn follow(actor: Actor) {
    let mut observer = Observer::new(&actor);
    while observer.next().await.is_ok() {}
}

/// `None` if the winner has lost at once.
async fn campaign(actor: &Actor) -> Result<Option<Held>, Error> {
    // Not unique: a candidate that queues again writes its value again.
    let value = format!("{} in campaign {}", actor.store.name(), actor.records().serial());
    let name = NAME.into();
    let (call, held) = if !actor.is_final && actor.chance(250) {
        let held = shared::acquire_held(actor, &name, Method::Campaign { value: &value }).await?;
        let Some(held) = held else { return Ok(None) };
        (actor.begin("calls of Lease::campaign", quoted(&value)), held)
    } else {
        let call = actor.begin("calls of Store::campaign", quoted(&value));
        let request = actor.store.campaign(NAME, &value, locks::draw_ttl(actor));
        (call.clone(), locks::acquire(actor, call, &name, request).await?)
    };
    let key = held.key.clone();
    let token = held.lock.token().cast_signed();
    actor.defer(&call, PUBLISHED, move |_, timeline, _| {
        let entry = timeline.last().mvcc.keys_at(token).get(&key);
        require(entry.is_some_and(|entry| *entry.value == *value.as_bytes()), || {
            format!("it wrote {}", entry_text(entry))
        })
    });
    Ok(Some(held))
}

async fn campaign_behind_foreign_key(actor: &Actor) -> Result<(), Error> {
    let name = format!("private-{}", actor.records().serial());
    let key = format!("{name}/{}", actor.one_of(&["b", "x", "b/c"]));
    actor.put(&key.as_str().into()).await?;
    let mut call = actor.begin("calls of Store::campaign", &name);
    let what = call.to_string();
    let request = actor.store.campaign(&name, "candidate", locks::draw_ttl(actor));
    match actor.must(FOREIGN, what, actor.complete(&mut call, request)).await {
        Ok(_) => actor.ensure(FOREIGN, false, || format!("{call} wins")),
        Err(Error::Rejected(why)) => actor.ensure(FOREIGN, why.contains(&key), || format!("{call} fails with: {why}")),
        Err(error) => actor.require_unavailable(&call, &error),
    }
    Ok(())
}

/// Returns the new value.
async fn proclaim(actor: &Actor, held: &Held) -> Result<String, Error> {
    let value = actor.value();
    let call = actor.begin("calls of Lock::proclaim", format_args!("{}, {}", quoted(&*held.key), quoted(&value)));
    let txn = only_if(held.condition(actor).model, put(&held.key, &value, held.lock.lease().id().0));
    let report = |(): &()| Reported { succeeded: Some(true), ..Reported::default() };
    actor.write(call, txn, held.lock.proclaim(&value), report).await?;
    Ok(value)
}

async fn proclaim_and_observe(actor: &Actor, held: &Held) -> Result<(), Error> {
    let mut observer = Observer::new(actor);
    let observing = async {
        actor.must(CATCHES_UP, format!("the first winner of {}", observer.call), observer.next()).await?;
        // The observer is two values behind, and may skip the first only after a fault or a compaction.
        proclaim(actor, held).await?;
        let value = proclaim(actor, held).await?;
        let what = format!("the value {} from {}", quoted(&value), observer.call);
        let reading = async {
            while observer.next().await?.value != value {}
            Ok(())
        };
        actor.must(CATCHES_UP, what, reading).await
    };
    held.lock.while_held(observing).await.inspect_err(|_| held.check_loss(actor))?
}

async fn read_winner(actor: &Actor) -> Result<(), Error> {
    let mut call = actor.begin("calls of Store::elected", quoted(NAME));
    let winner = actor.succeed(&mut call, actor.store.elected(NAME)).await?.as_ref().map(key_value);
    actor.expect(&call, ELECTED, move |state| compare_entry(winner.as_ref(), holder(state.mvcc.keys(), &NAME.into())));
    Ok(())
}

impl<'a> Observer<'a> {
    fn new(actor: &'a Actor) -> Self {
        let call = actor.begin("calls of Store::observe", quoted(NAME));
        let winners: Arc<Mutex<Vec<KeyValue>>> = Arc::default();
        let reported = winners.clone();
        let is_after_faults = actor.is_final;
        actor.defer(&call, OBSERVED, move |call, timeline, _| check(&lock(&reported), call, timeline, is_after_faults));
        Self { actor, stream: actor.store.observe(NAME), call, winners }
    }

    async fn next(&mut self) -> Result<Entry, Error> {
        let actor = self.actor;
        let Some(item) = self.stream.next().await else {
            actor.ensure(OBSERVED, false, || format!("{} ends without an error", self.call));
            return Err(Error::LockLost);
        };
        let mut call = self.call.clone();
        let winner = actor.succeed(&mut call, std::future::ready(item)).await.inspect_err(|error| {
            actor.ensure(OBSERVED, !error.is_transient(), || format!("{call} ends with a transient error: {error}"));
        })?;
        lock(&self.winners).push(key_value(&winner));
        Ok(winner)
    }
}

/// The reported winners must be among those since the call, in their order. None may be skipped while nothing
/// interrupts the observer.
fn check(reported: &[KeyValue], call: &Call, timeline: &Timeline, is_after_faults: bool) -> Result<(), String> {
    let name = ByteString::from(NAME);
    let steps = call.steps(timeline);
    let is_undisturbed = is_after_faults
        && steps.iter().all(|step| step.term == steps[0].term)
        && steps.iter().all(|step| step.state.mvcc.compacted == steps[0].state.mvcc.compacted);
    // Not the steps: a tick that expires several leases is one step with several revisions.
    let history = &timeline.last().mvcc;
    let revisions = steps[0].state.mvcc.revision..=history.revision;
    let mut winners: Vec<_> = revisions.filter_map(|revision| holder(history.keys_at(revision), &name)).collect();
    winners.dedup();
    let mut rest = &winners[..];
    for (number, winner) in reported.iter().enumerate() {
        let Some(skipped) = rest.iter().position(|it| *it == winner) else {
            return Err(format!("it reports {}, which is not a later winner", entry_text(Some(winner))));
        };
        require(skipped == 0 || number == 0 || !is_undisturbed, || format!("it skips {}", entry_text(Some(rest[0]))))?;
        rest = &rest[skipped + 1..];
    }
    Ok(())
}
