//! `quorate watch`.

use e2e::{Cluster, Signal};

use super::shell::{Shell, three_nodes};

#[test]
fn watch_fails_over_without_gaps_or_duplicates() {
    let mut cluster = three_nodes("cli-watch");
    let sh = Shell::of(&cluster);
    let first = sh.ok("quorate put w/0 0 --if-absent -o raw");
    let mut watch = sh.start("log", &format!("quorate watch w/ --prefix --from-revision {first} -o raw > seen"));
    let write = |n: usize| {
        let puts = [n, n + 1].map(|n| format!(r#"{{"put":{{"key":"w/{n}","value":{n}}}}}"#)).join(",");
        sh.at(2).ok(&format!(r#"echo '{{"then":[{puts}]}}' | quorate txn && quorate put other {n}"#));
    };
    write(1);
    sh.wait_lines("seen", 3);
    cluster.nodes[0].kill();
    write(3);
    sh.wait_lines("seen", 5);
    cluster.start(0);
    cluster.wait_leader();
    cluster.nodes[1].process().signal(Signal::STOP);
    write(5);
    write(7);
    assert_eq!(sh.wait_lines("seen", 9), (0..9).map(|n| n.to_string()).collect::<Vec<_>>());
    watch.signal(Signal::TERM);
    assert_eq!(watch.wait().code(), Some(0));
    assert!(watch.log().matches("resumes at").count() >= 2, "{}", watch.log());
}

#[test]
fn a_command_runs_for_each_change() {
    let cluster = Cluster::started("cli-exec", 1);
    let sh = Shell::of(&cluster);
    let first: u64 = sh.ok("quorate put 'a b' one --if-absent -o raw").parse().expect("a revision");
    sh.ok("quorate put 'a b' two && quorate del 'a b'");
    let second = first + 1;
    let third = first + 2;
    let watch = format!("quorate watch 'a b' --from-revision {first}");
    assert_eq!(
        sh.ok(&format!("{watch} --count 3 --prev")),
        format!("{first} put a b one\n{second} put a b two (was one)\n{third} delete a b (was two)")
    );
    let echo = "echo $QUORATE_EVENT_REVISION $QUORATE_EVENT_TYPE $QUORATE_EVENT_KEY $(cat)";
    assert_eq!(
        sh.ok(&format!("{watch} --count 3 --exec '{echo}'")),
        format!("{first} put a b one\n{second} put a b two\n{third} delete a b")
    );
    sh.fails(&format!("{watch} --exec 'grep -q one'"), 1, &format!("resume with --from-revision {second}"));
}
