//! `quorate lock`.

use std::path::Path;

use e2e::{Cluster, Signal};

use super::shell::{Shell, three_nodes};

/// Writes the pids of three processes that ignore SIGTERM: a child, an orphan in its own session, and the command.
const IGNORES_TERM: &str =
    "sh -c 'trap \"\" TERM; sleep 60 & echo $! >> pids; (setsid sleep 60 & echo $! >> pids); echo $$ >> pids; wait'";

fn running(pids: &[String]) -> Vec<&String> {
    pids.iter().filter(|pid| Path::new("/proc").join(pid).exists()).collect()
}

#[test]
fn lock_is_exclusive_and_propagates_exit_codes() {
    let cluster = Cluster::started("cli-turns", 1);
    let sh = Shell::of(&cluster);
    let section =
        "quorate lock a/b -- sh -c 'mkdir inside && echo $QUORATE_LOCK_TOKEN >> tokens && sleep 0.1 && rmdir inside'";
    let mut holders: Vec<_> = (0..4).map(|n| sh.start(&format!("holder{n}"), section)).collect();
    assert!(holders.iter_mut().all(|holder| holder.wait().success()));
    let tokens: Vec<u64> = sh.wait_lines("tokens", 4).iter().map(|token| token.parse().expect("a number")).collect();
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");

    assert_eq!(sh.ok("echo in | quorate lock l -- cat; quorate lock l -- sh -c 'exit 7'; echo $?"), "in\n7");
    assert_eq!(sh.run("quorate lock l -- sh -c 'kill -9 $$'").code, 137);
    sh.fails("quorate lock l -- no-such-program", 127, "no-such-program");
    sh.fails("quorate lock l -- /", 126, "cannot run /");
    sh.fails("quorate lock l -- quorate lock l --wait 0 -- true", 124, "held by another");
    sh.fails("quorate lock l -- quorate lock l --wait 1s -- true", 124, "held by another");
    assert!(sh.ok("quorate lock l --holder me -- quorate lock l --show").starts_with("l is held by me: token"));
    assert_eq!(sh.ok("quorate lock l --show; echo $?; quorate lease list; quorate list"), "l is free\n20");
}

#[test]
fn a_paused_holder_is_fenced_off() {
    let cluster = three_nodes("cli-fenced");
    let sh = Shell::of(&cluster);
    let put = |who: &str| format!("quorate put owner {who} --fence $QUORATE_LOCK_FENCE");
    let wait = "for _ in $(seq 600); do test -e go && break; sleep 0.1; done";
    let script = format!("{}; echo $? >> codes; {wait}; {}; echo $? >> codes; sleep 60", put("first"), put("late"));
    let mut first = sh.start("first", &format!("quorate lock l --ttl 5 -- sh -c '{script}'"));
    assert_eq!(sh.wait_lines("codes", 1), ["0"]);
    first.signal(Signal::STOP);
    sh.at(1).ok(&format!("quorate lock l -- sh -c '{}'", put("second")));
    sh.ok("touch go");
    assert_eq!(sh.wait_lines("codes", 2), ["0", "25"]);
    assert_eq!(sh.ok("quorate get owner"), "second");
    first.signal(Signal::CONT);
    assert_eq!(first.wait().code(), Some(123));
}

#[test]
fn a_holder_outlives_its_node_but_not_the_quorum() {
    let mut cluster = three_nodes("cli-quorum");
    let leader = cluster.wait_leader();
    let sh = Shell::of(&cluster).at(leader);
    let mut holder = sh.start("holder", &format!("quorate lock l --ttl 10 -- {IGNORES_TERM}"));
    let pids = sh.wait_lines("pids", 3);
    let _waiter = sh.start("waiter", "quorate lock l -- touch second");
    sh.wait_ok("quorate lock l --show | grep '1 waiting'");
    cluster.nodes[leader].kill();
    sh.ok("quorate put clock 1 --ttl 8");
    sh.wait_ok("quorate get clock; test $? = 20");
    assert!(holder.exit_status().is_none() && running(&pids).len() == 3);

    cluster.nodes[(leader + 1) % 3].kill();
    assert_eq!(holder.wait().code(), Some(123));
    assert_eq!(running(&pids), [""; 0]);
    sh.ok("test ! -e second");
    cluster.start(leader);
    sh.wait_ok("test -e second");
}

#[test]
fn command_is_killed_when_the_lock_is_lost_or_the_holder_dies() {
    let cluster = Cluster::started("cli-lost", 1);
    let sh = Shell::of(&cluster);
    let mut holder = sh.start("holder", &format!("quorate lock l --ttl 8 -- {IGNORES_TERM}"));
    let pids = sh.wait_lines("pids", 3);
    sh.ok("rm pids; quorate del l/ --prefix");
    assert_eq!(holder.wait().code(), Some(123));
    assert_eq!(running(&pids), [""; 0]);

    let mut holder = sh.start("holder", &format!("quorate lock l -- {IGNORES_TERM}"));
    let pids = sh.wait_lines("pids", 3);
    holder.kill();
    for pid in &pids {
        sh.wait_ok(&format!("test ! -e /proc/{pid}"));
    }
}

#[test]
fn command_is_killed_when_its_supervisor_dies() {
    let cluster = Cluster::started("cli-guard", 1);
    let sh = Shell::of(&cluster);
    let mut holder = sh.start("holder", &format!("quorate lock l --ttl 8 -- {IGNORES_TERM}"));
    let pids = sh.wait_lines("pids", 3);
    // The parent of the command.
    sh.ok(&format!("kill -9 $(cut -d ' ' -f 4 /proc/{}/stat)", pids[2]));
    assert_eq!(holder.wait().code(), Some(137));
    assert_eq!(running(&pids), [""; 0]);
}

#[test]
fn signals_reach_the_command() {
    let cluster = Cluster::started("cli-signals", 1);
    let sh = Shell::of(&cluster);
    let script = "trap \"echo usr1 >> out\" USR1; trap \"exit 9\" TERM; echo up >> out; \
                  for _ in 1 2 3; do sleep 30 & wait; done";
    let mut holder = sh.start("holder", &format!("quorate lock l -- sh -c '{script}'"));
    sh.wait_lines("out", 1);
    let mut waiter = sh.start("waiter", "quorate lock l -- true");
    sh.wait_ok("quorate lock l --show | grep '1 waiting'");
    waiter.signal(Signal::TERM);
    assert_eq!(waiter.wait().code(), Some(143));
    holder.signal(Signal::USR1);
    assert_eq!(sh.wait_lines("out", 2), ["up", "usr1"]);
    holder.signal(Signal::TERM);
    assert_eq!(holder.wait().code(), Some(9));
    assert_eq!(sh.ok("quorate lease list"), "");
}
