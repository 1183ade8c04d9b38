//! Comparisons, branches and results of transactions.

use quorate_store::{Compare, Error, Op, Range, Store, Txn};

use super::{LONG, text_of};

pub async fn one_branch_is_applied(store: &Store) -> Result<(), Error> {
    let create = Txn::new().when(Compare::absent("a")).then(Op::put("a", "1")).otherwise(Op::get("a"));
    let created = store.txn(create.clone()).await?;
    assert!(created.succeeded && created.entries.is_empty());
    let found = store.txn(create).await?;
    let entry = found.entries[0].clone().expect("it exists");
    assert_eq!((found.succeeded, found.revision, entry.mod_revision), (false, created.revision, created.revision));

    let one_fails = Txn::new().when(Compare::unchanged(&entry)).when(Compare::exists("b"));
    let failed = store.txn(one_fails.then(Op::delete("a")).otherwise(Op::put("b", "2"))).await?;
    assert!(!failed.succeeded);
    assert_eq!(text_of(&store.list("").await?.entries), "a=1 b=2");
    let empty = store.txn(Txn::new()).await?;
    assert_eq!((empty.succeeded, empty.revision), (true, failed.revision));
    Ok(())
}

pub async fn comparisons_hold_exactly_when_they_should(store: &Store) -> Result<(), Error> {
    let lease = store.lease(LONG).await?;
    let created = store.put("p/a", "4").await?;
    let written = store.put("p/a", "5").await?;
    let last = store.put_with_lease("p/b", "7", lease.id()).await?;
    let holding = [
        Compare::exists("p/a"),
        Compare::absent("none"),
        Compare::value("p/a", "5"),
        Compare::value("p/a", "6").less(),
        Compare::value("p/a", "").greater(),
        Compare::value("p/a", "4").not_equal(),
        Compare::version("p/a", 2),
        Compare::version("p/a", 1).greater(),
        Compare::version("none", 0),
        Compare::create_revision("p/a", created),
        Compare::create_revision("p/a", written).less(),
        Compare::mod_revision("p/a", written),
        Compare::mod_revision("p/a", created).not_equal(),
        Compare::mod_revision("none", 0),
        Compare::lease("p/a", None),
        Compare::lease("p/b", Some(lease.id())),
        Compare::lease("p/b", None).not_equal(),
        Compare::mod_revision("p/", last + 1).less().for_prefix(),
        Compare::absent("q/").for_prefix(),
        Compare::value("", "5").for_range(Range::new("p/a".."p/b")),
    ];
    let failing = [
        Compare::exists("none"),
        Compare::absent("p/a"),
        Compare::value("p/a", "4"),
        Compare::value("p/a", "5").less(),
        Compare::value("p/a", "5").greater(),
        Compare::value("p/a", "5").not_equal(),
        Compare::value("none", ""),
        Compare::value("none", "1").not_equal(),
        Compare::version("p/a", 1),
        Compare::version("p/a", 2).less(),
        Compare::create_revision("p/a", written),
        Compare::mod_revision("p/a", created),
        Compare::mod_revision("p/a", written).greater(),
        Compare::lease("p/a", Some(lease.id())),
        Compare::lease("p/b", None),
        Compare::mod_revision("p/", last).less().for_prefix(),
        Compare::absent("p/").for_prefix(),
        Compare::value("", "5").for_range(Range::new("p/a"..="p/b")),
    ];
    for (compares, holds) in [(&holding[..], true), (&failing[..], false)] {
        for compare in compares {
            let result = store.txn(Txn::new().when(compare.clone())).await?;
            assert_eq!((result.succeeded, result.revision), (holds, last), "{compare:?}");
            assert!(result.entries.is_empty() && result.ranges.is_empty(), "{result:?}");
        }
    }
    lease.revoke().await
}

pub async fn previous_values_are_returned_on_request(store: &Store) -> Result<(), Error> {
    for key in ["a", "b", "p/1", "p/2"] {
        store.put(key, "old").await?;
    }
    let txn = Txn::new()
        .then(Op::put("a", "new").with_previous())
        .then(Op::put("b", "new"))
        .then(Op::put("c", "new").with_previous())
        .then(Op::delete_prefix("p/").with_previous());
    let result = store.txn(txn).await?;
    assert_eq!((&*text_of(&result.previous), result.deleted), ("a=old p/1=old p/2=old", 2));
    Ok(())
}

pub async fn reads_see_earlier_operations(store: &Store) -> Result<(), Error> {
    store.put("a", "1").await?;
    let txn = Txn::new()
        .then(Op::get("b"))
        .then(Op::put("b", "2"))
        .then(Op::range(Range::prefix("").reverse().limit(1)))
        .then(Op::get("b"));
    let result = store.txn(txn).await?;
    assert_eq!(result.entries, [None, store.get("b").await?]);
    let [range] = &result.ranges[..] else { panic!("there is one range: {result:?}") };
    assert_eq!((&*text_of(&range.entries), range.count, range.more), ("b=2", 2, true));
    Ok(())
}
