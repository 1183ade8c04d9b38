use quorate_check::history::Condition;
use quorate_check::log_order::kv_model::{Command, KvModel, Response};
use quorate_check::log_order::{Entry, FOLLOWS, LogPosition, replay};

#[test]
fn kv_model_checks_revisions_and_versions() {
    let put = |key: &str, revision, create_revision, version| {
        (Command::Put(key.to_owned(), None), Response::Put { revision, create_revision, version })
    };
    let delete =
        |key: &str, revision, deleted| (Command::Delete(key.to_owned(), None), Response::Delete { revision, deleted });
    let missed = |key: &str, revision, mod_revision| {
        (Command::Put(key.to_owned(), None), Response::Missed { revision, mod_revision })
    };
    let on = |mod_revision, (command, response)| {
        let condition = Some(Condition { mod_revision: Some(mod_revision), is: true });
        let command = match command {
            Command::Put(key, _) => Command::Put(key, condition),
            Command::Delete(key, _) => Command::Delete(key, condition),
        };
        (command, response)
    };
    let chain = vec![
        put("a", 1, 1, 1),
        put("b", 2, 2, 1),
        put("a", 3, 1, 2),
        delete("a", 4, true),
        delete("a", 4, false),
        put("a", 5, 5, 1),
        on(5, put("a", 6, 5, 2)),
        on(5, missed("a", 6, Some(6))),
        on(6, delete("a", 7, true)),
        on(6, missed("a", 7, None)),
    ];
    let follows = |chain: &[(Command, Response)]| {
        let entry = |(index, (command, response)): (u64, &(Command, Response))| {
            let command = command.clone();
            let response = response.clone();
            Entry { at: LogPosition { index, term: 1, ..LogPosition::default() }, serial: index, command, response }
        };
        let log: Vec<_> = (1..).zip(chain).map(entry).collect();
        replay(&KvModel, &log, &[], &[])
    };
    follows(&chain).expect("as the store counts");
    let broken = [
        (2, put("a", 2, 1, 2)),
        (2, put("a", 4, 1, 2)),
        (2, put("a", 3, 3, 2)),
        (2, put("a", 3, 1, 1)),
        (3, delete("a", 4, false)),
        (4, delete("a", 5, true)),
        (5, put("a", 5, 1, 3)),
        (5, (Command::Put("a".to_owned(), None), Response::Other("what".to_owned()))),
        // The write took effect although the condition did not hold, or failed although it did.
        (7, on(5, put("a", 7, 5, 3))),
        (8, on(6, missed("a", 6, Some(6)))),
        (9, on(6, missed("a", 7, Some(6)))),
    ];
    for (at, other) in broken {
        let mut chain = chain.clone();
        chain[at] = other;
        assert_eq!(follows(&chain).expect_err("a violation").property, FOLLOWS, "{chain:?}");
    }
}
