//! The activity `transactions`. Each is built twice: for the handle, and for the model.

use model::api::kv::{self as spec, CompareResult, Delete, Operand, Range, TxnOp};
use model::api::{ByteString, KeyRange};
use quorate_store::{Compare, Entry, Error, Op, Txn, TxnResult};

use super::actor::Actor;
use super::data::{Part, entry_text, key_value, quoted};
use super::ranges;
use super::writes::{Reported, delete, put};

/// The documented default for the comparisons, and for the operations, of a transaction.
pub(super) const TXN_OPS_MAX: usize = 128;

pub(super) type Condition = Part<Compare, spec::Compare>;
pub(super) type Operation = Part<Op, TxnOp>;

pub(super) async fn round(actor: &Actor) -> Result<(), Error> {
    for _ in 0..=actor.below(3) {
        if actor.chance(40) {
            let count = TXN_OPS_MAX + actor.below(2) as usize;
            let reads = (0..count).map(|_| get(&ByteString::from("absent"))).collect();
            _ = apply(actor, Vec::new(), reads, Vec::new()).await?;
            continue;
        }
        let key = actor.key();
        let entry = actor.get(&key).await?;
        actor.pause(30).await;
        let when = (0..actor.below(3)).map(|_| draw_condition(actor, &key, entry.as_ref())).collect();
        let then = (0..actor.below(4)).map(|_| draw_operation(actor, entry.as_ref())).collect();
        let otherwise = (0..actor.below(3)).map(|_| draw_operation(actor, entry.as_ref())).collect();
        // Some write a key twice, and must be rejected.
        drop(apply(actor, when, then, otherwise).await);
    }
    Ok(())
}

pub(super) async fn apply(
    actor: &Actor,
    when: Vec<Condition>,
    then: Vec<Operation>,
    otherwise: Vec<Operation>,
) -> Result<TxnResult, Error> {
    let text = format!("if {} then {} else {}", list(&when), list(&then), list(&otherwise));
    let mut txn = Txn::new();
    let mut model = spec::Txn::default();
    for part in when {
        txn = txn.when(part.handle);
        model.compare.push(part.model);
    }
    for part in then {
        txn = txn.then(part.handle);
        model.success.push(part.model);
    }
    for part in otherwise {
        txn = txn.otherwise(part.handle);
        model.failure.push(part.model);
    }
    let call = actor.begin("calls of Store::txn", text);
    actor.write(call, model, actor.store.txn(txn), Reported::txn).await
}

pub(super) fn put_new_value(actor: &Actor, key: &ByteString) -> Operation {
    let value = actor.value();
    let text = format!("put {} = {}", quoted(&**key), quoted(&value));
    Part { model: put(key, &value, 0), handle: Op::put(&**key, value), text }
}

pub(super) fn equals(key: &ByteString, operand: Operand) -> spec::Compare {
    spec::Compare { range: KeyRange::key(key.clone()), result: CompareResult::Equal, operand }
}

fn get(key: &ByteString) -> Operation {
    let model = TxnOp::Range(Range::of(KeyRange::key(key.clone())));
    Part { handle: Op::get(&**key), model, text: format!("get {}", quoted(&**key)) }
}

/// A range may be read at the revision of `entry`.
fn draw_operation(actor: &Actor, entry: Option<&Entry>) -> Operation {
    let key = actor.key();
    let operation = match actor.below(13) {
        0..4 => put_new_value(actor, &key),
        4..7 => get(&key),
        7..9 => {
            let text = format!("delete {}", quoted(&*key));
            Part { handle: Op::delete(&*key), model: delete(KeyRange::key(key)), text }
        }
        9..11 => {
            let revision = entry.filter(|_| actor.chance(300)).map(|entry| entry.mod_revision);
            let Part { handle, model, text } = ranges::draw_read(actor, revision);
            Part { handle: Op::range(handle), model: TxnOp::Range(model), text }
        }
        11 => {
            let Part { handle, model, text } = ranges::draw_keys(actor);
            Part { handle: Op::delete_range(handle), model: delete(model), text: format!("delete {text}") }
        }
        _ => {
            let prefix = actor.prefix();
            let text = format!("delete the prefix {}", quoted(&*prefix));
            Part { handle: Op::delete_prefix(&*prefix), model: delete(KeyRange::prefix(prefix)), text }
        }
    };
    if actor.chance(300) { with_previous(operation) } else { operation }
}

fn with_previous(Part { handle, mut model, text }: Operation) -> Operation {
    if let TxnOp::Put(spec::Put { prev_kv, .. }) | TxnOp::Delete(Delete { prev_kv, .. }) = &mut model {
        *prev_kv = true;
    }
    Part { handle: handle.with_previous(), model, text: format!("{text} with previous") }
}

/// A condition on a key that was read as `entry`. It may get another relation, and other keys.
fn draw_condition(actor: &Actor, key: &ByteString, entry: Option<&Entry>) -> Condition {
    if actor.chance(120) {
        let model = spec::Compare { result: CompareResult::Greater, ..equals(key, Operand::Version(0)) };
        return Part { handle: Compare::exists(&**key), model, text: format!("{} exists", quoted(&**key)) };
    }
    let Part { mut handle, mut model, mut text } = draw_equality(actor, key, entry);
    if actor.chance(400) {
        (handle, model.result) = match actor.below(3) {
            0 => (handle.less(), CompareResult::Less),
            1 => (handle.greater(), CompareResult::Greater),
            _ => (handle.not_equal(), CompareResult::NotEqual),
        };
        text = format!("{text}, as {:?}", model.result);
    }
    if actor.chance(300) {
        let keys = ranges::draw_keys(actor);
        (handle, model.range) = if actor.chance(500) {
            (handle.for_prefix(), KeyRange::prefix(key.clone()))
        } else {
            (handle.for_range(keys.handle), keys.model)
        };
        text = format!("{text}, for {:?}", model.range);
    }
    Part { handle, model, text }
}

/// It holds unless the key has changed since it was read as `entry`, or it claims that the key is absent.
fn draw_equality(actor: &Actor, key: &ByteString, entry: Option<&Entry>) -> Condition {
    let name = quoted(&**key);
    let part = |handle, operand, text| Part { handle, model: equals(key, operand), text };
    match (actor.below(7), entry) {
        (0, _) => {
            let version = entry.map_or(0, |entry| entry.version);
            let text = format!("{name} has version {version}");
            part(Compare::version(&**key, version), Operand::Version(version.cast_signed()), text)
        }
        (1, Some(entry)) => {
            let text = format!("{} is unchanged", entry_text(Some(&key_value(entry))));
            part(Compare::unchanged(entry), Operand::ModRevision(entry.mod_revision.cast_signed()), text)
        }
        (2, _) => {
            let revision = entry.map_or(0, |entry| entry.mod_revision);
            let text = format!("{name} was written at {revision}");
            part(Compare::mod_revision(&**key, revision), Operand::ModRevision(revision.cast_signed()), text)
        }
        (3, _) => {
            let revision = entry.map_or(0, |entry| entry.create_revision);
            let text = format!("{name} was created at {revision}");
            part(Compare::create_revision(&**key, revision), Operand::CreateRevision(revision.cast_signed()), text)
        }
        (4, _) => {
            let value = entry.map(|entry| entry.value.clone()).unwrap_or_default();
            let text = format!("{name} = {}", quoted(&value));
            part(Compare::value(&**key, &value), Operand::Value((&value).into()), text)
        }
        (5, _) => {
            let lease = entry.and_then(|entry| entry.lease);
            let text = format!("{name} has the lease {lease:?}");
            part(Compare::lease(&**key, lease), Operand::Lease(lease.map_or(0, |id| id.0)), text)
        }
        _ => part(Compare::absent(&**key), Operand::Version(0), format!("{name} is absent")),
    }
}

/// The first few parts as text.
fn list<H, M>(parts: &[Part<H, M>]) -> String {
    const SHOWN_MAX: usize = 4;
    let shown: Vec<_> = parts.iter().take(SHOWN_MAX).map(|part| part.text.as_str()).collect();
    match parts.len().saturating_sub(SHOWN_MAX) {
        0 => format!("[{}]", shown.join(", ")),
        more => format!("[{}, and {more} more]", shown.join(", ")),
    }
}
