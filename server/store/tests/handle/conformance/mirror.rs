//! Local copies of a prefix.

use std::sync::{Arc, OnceLock};

use futures_util::future::try_join;
use quorate_store::{Entry, Error, Json, Mirror, MirrorState, Op, Store, Txn};

pub async fn state_never_has_half_a_transaction(store: &Store) -> Result<(), Error> {
    const ROUNDS: u64 = 20;
    let write_pair = |round: u64| Txn::new().then(Op::put("m/a", Json(round))).then(Op::put("m/b", Json(round)));
    let start = store.txn(write_pair(0)).await?.revision;
    // The decoder runs between the events of a revision, so it sees what a reader on another thread could.
    let slot = Arc::new(OnceLock::<Mirror<u64>>::new());
    let observed = Arc::downgrade(&slot);
    let decode = move |entry: &Entry| {
        if let Some(mirror) = observed.upgrade().as_deref().and_then(OnceLock::get) {
            mirror.read(|state| assert_whole(state, start));
        }
        entry.json()
    };
    let mirror = store.mirror_with("m/", decode).await?;
    slot.get_or_init(|| mirror.clone());

    let write = async {
        for round in 1..=ROUNDS {
            assert!(store.txn(write_pair(round)).await?.succeeded);
        }
        Ok(())
    };
    let read = async {
        let mut revision = start;
        while revision < start + ROUNDS {
            revision = mirror.changed_after(revision).await?;
            mirror.read(|state| assert_whole(state, start));
        }
        Ok(())
    };
    try_join(write, read).await.map(drop)
}

pub async fn wait_for_accepts_the_revision_of_any_key(store: &Store) -> Result<(), Error> {
    let mirror = store.mirror::<u64>("m/").await?;
    let written = store.put("m/a", Json(1)).await?;
    let other = store.put("other", "").await?;
    mirror.wait_for(other).await?;
    assert_eq!((mirror.read(MirrorState::revision), mirror.get("m/a")), (other, Some(1)));
    assert_eq!(mirror.read(|state| state.entry("m/a").map(|entry| entry.mod_revision)), Some(written));
    assert_eq!(mirror.get("other"), None);
    Ok(())
}

pub async fn invalid_values_are_set_apart(store: &Store) -> Result<(), Error> {
    store.put("m/a", "text").await?;
    store.put("m/b", "2").await?;
    let mirror = store.mirror::<u64>("m/").await?;
    assert_eq!(describe(&mirror), "m/b=2 m/a=invalid");
    store.put("m/a", "1").await?;
    mirror.wait_for(store.put("m/b", "text").await?).await?;
    assert_eq!(describe(&mirror), "m/a=1 m/b=invalid");
    store.delete("m/b").await?;
    mirror.wait_for(store.revision().await?).await?;
    assert_eq!(describe(&mirror), "m/a=1");
    Ok(())
}

/// Whether a compaction overtakes the mirror depends on timing. The tests that can hold a mirror back force it.
pub async fn state_follows_through_compactions(store: &Store) -> Result<(), Error> {
    store.put("m/0", Json(0)).await?;
    let mirror = store.mirror::<u64>("m/").await?;
    for number in 1..=3 {
        store.delete(format!("m/{}", number - 1)).await?;
        store.compact(store.put(format!("m/{number}"), Json(number)).await?).await?;
    }
    mirror.wait_for(store.revision().await?).await?;
    assert_eq!(describe(&mirror), "m/3=3");
    Ok(())
}

/// Both keys have the number of revisions since `start`.
fn assert_whole(state: &MirrorState<u64>, start: u64) {
    let round = state.revision() - start;
    assert_eq!([state.get("m/a"), state.get("m/b")], [Some(&round); 2]);
}

fn describe(mirror: &Mirror<u64>) -> String {
    mirror.read(|state| {
        let valid = state.iter().map(|(entry, value)| format!("{}={value}", entry.key_str()));
        let invalid = state.invalid().map(|(key, _)| format!("{}=invalid", String::from_utf8_lossy(key)));
        Vec::from_iter(valid.chain(invalid)).join(" ")
    })
}
