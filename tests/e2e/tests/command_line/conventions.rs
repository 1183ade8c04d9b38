//! Conventions that all commands share, and the backup and member commands.

use e2e::{Cluster, Node, Signal, free_port, start_node};

use super::shell::Shell;

#[test]
fn a_full_disk_fails_a_command_and_a_closed_pipe_does_not() {
    let cluster = Cluster::started("cli-output", 1);
    let sh = Shell::of(&cluster);
    let revision = sh.ok("quorate put k 1 --if-absent -o raw && quorate backup b >&2");
    let watch = format!("watch k --from-revision {revision}");
    let commands =
        ["--help", "--version", "completions zsh", "man pages", "get k", "get k -o raw", "put k 2", "del j", "list"];
    let more = ["history k", "lease grant 60", "member list", "ready", "verify b", "inspect n1", &watch];
    for command in commands.into_iter().chain(more) {
        sh.fails(&format!("quorate {command} > /dev/full"), 1, "No space left");
        // A named pipe whose only reader is closed.
        let closed = sh.run(&format!("rm -f pipe; mkfifo pipe; exec 3<> pipe 4> pipe 3<&-; quorate {command} >&4"));
        assert_eq!((closed.code, closed.err.as_str()), (0, ""), "{command}");
    }
    for command in
        ["backup -", "backup c", "restore b --data-dir new", "lock l", "bench --seconds 1 --warm-up 0 --clients 1"]
    {
        sh.fails(&format!("quorate {command} > /dev/full"), 1, "No space left");
    }
}

#[test]
fn a_closed_terminal_ends_a_command_unless_it_runs_under_nohup() {
    let cluster = Cluster::started("cli-nohup", 1);
    let sh = Shell::of(&cluster);
    let watch = format!("quorate watch k --from-revision {}", sh.ok("quorate put k 1 --if-absent -o raw"));
    let mut plain = sh.start("plain", &format!("env --default-signal=HUP {watch}"));
    let mut nohup = sh.start("kept", &format!("nohup {watch} < /dev/null"));
    for (log, command) in [("plain", &mut plain), ("kept", &mut nohup)] {
        sh.wait_lines(log, 1);
        command.signal(Signal::HUP);
    }
    plain.wait();
    sh.ok("quorate put k 2");
    sh.wait_lines("kept", 2);
}

#[test]
fn colours_need_a_terminal_and_respect_no_color() {
    let cluster = Cluster::started("cli-colours", 1);
    let sh = Shell::of(&cluster);
    if sh.run("script -qec true /dev/null").code != 0 {
        return e2e::skip("there is no `script` (Debian: bsdutils) that makes a terminal");
    }
    let watch = format!("quorate watch k --count 1 --from-revision {}", sh.ok("quorate put k 1 --if-absent -o raw"));
    // This node logs its startup, then exits because its data directory is in use.
    let node =
        format!("quorate --log-format text --data-dir n1 --api-addr 127.0.0.1:0 --peer-url 127.0.0.1:{}", free_port());
    for command in [watch, node] {
        for (variable, has_colours) in [("NO_COLOR=", true), ("NO_COLOR=1", false), ("TERM=dumb", false)] {
            let printed = sh.run(&format!("TERM=xterm {variable} script -qec '{command}' /dev/null")).out;
            assert!(
                !printed.is_empty() && printed.contains('\x1b') == has_colours,
                "{variable} {command}: {printed:?}"
            );
        }
        assert!(!sh.run(&format!("TERM=xterm {command} 2>&1")).out.contains('\x1b'));
    }
}

#[test]
fn completions_and_man_pages_cover_the_commands() {
    let cluster = Cluster::new("cli-manual", 1);
    let sh = Shell::of(&cluster);
    let complete = "COMP_WORDS=(quorate put --if-r); COMP_CWORD=2; _quorate quorate --if-r put; echo ${COMPREPLY[*]}";
    assert_eq!(sh.ok(&format!("bash -c 'source <(quorate completions bash); {complete}'")), "--if-revision");
    sh.ok(
        "quorate man m && test -s m/quorate.1 && test -s m/quorate-lease-grant.1 && test ! -e m/quorate-lock-guard.1",
    );
    assert!(sh.ok("cat m/quorate-lock.1").contains(".SH EXAMPLES\n.nf\nquorate lock deploy"));
}

#[test]
fn a_backup_is_checked_without_a_restore() {
    let cluster = Cluster::started("cli-verify", 1);
    let sh = Shell::of(&cluster);
    let revision = sh.ok("quorate put a 1 --ttl 1h >&2; quorate put b 1 >&2; quorate put b 2 -o raw");
    assert!(sh.ok("quorate user add app --no-password >&2; quorate backup b").contains("2 keys and 1 user,"));
    let summary: serde_json::Value = serde_json::from_str(&sh.ok("cat b | quorate verify - -o json")).expect("JSON");
    let summary = ["revision", "keys", "leases", "changes", "users", "members"].map(|field| summary[field].to_string());
    assert_eq!(summary, [&revision, "2", "1", "3", "1", r#"["n1"]"#]);
    sh.fails("head -c -1 b > cut; quorate verify cut", 3, "ends too early");
    sh.fails("printf XXXX | dd of=b bs=1 seek=$(($(wc -c < b) - 60)) conv=notrunc; quorate verify b", 3, "corrupt");
    sh.fails("quorate verify nowhere", 1, "nowhere");
}

#[test]
fn slow_restore_reports_progress() {
    let cluster = Cluster::started("cli-progress", 1);
    let sh = Shell::of(&cluster);
    // The restore begins after the first MiB, which tells the format.
    sh.ok("for key in a b; do head -c 700000 /dev/urandom | quorate put $key --bytes; done; quorate backup b");
    let pause = "for _ in $(seq 250); do grep -qs restored progress && break; sleep 0.1; done";
    let slowly = format!("(head -c 1100000 b; {pause}; tail -c +1100001 b)");
    sh.ok(&format!("{slowly} | quorate restore /dev/stdin --data-dir new 2> progress"));
    assert!(sh.ok("cat progress").contains("restored 1"));
}

#[test]
fn member_add_waits_for_promotion() {
    let cluster = Cluster::started("cli-join", 1);
    let sh = Shell::of(&cluster);
    let mut new = Node::new("n2", cluster.directory());
    start_node(&mut new, &["--initial-cluster-state", "existing"]);
    sh.wait_ok(&format!("quorate ready --api 127.0.0.1:{} 2>&1 | grep admitted", new.api_port));
    let stdout = sh.ok(&format!("quorate member add n2 127.0.0.1:{} --wait", new.peer_port));
    assert!(stdout.ends_with("n2 has caught up, and votes"), "{stdout}");
    assert_eq!(sh.ok("quorate member list -o raw | sort"), "n1\nn2");
}

#[test]
fn unsendable_request_is_not_retried() {
    let cluster = Cluster::new("cli-unsendable", 1);
    Shell::of(&cluster).fails("quorate put $(printf %070000d 0) x", 1, "cannot be sent");
}

#[test]
fn peer_port_as_api_address_gets_a_hint() {
    let cluster = Cluster::started("cli-peer-port", 1);
    let sh = Shell::of(&cluster);
    let api = format!("--api 127.0.0.1:{}", cluster.nodes[0].peer_port);
    sh.fails(&format!("quorate get k --timeout 2s {api}"), 22, "is this the peer port?");
    sh.fails(&format!("quorate status {api}"), 12, "is this the peer port?");
}

#[test]
fn backup_to_a_directory_or_terminal_is_rejected() {
    let cluster = Cluster::new("cli-backup-where", 1);
    let sh = Shell::of(&cluster);
    sh.fails("mkdir d; quorate backup d", 1, "add --keep N, or name a file");
    if sh.run("script -qec true /dev/null").code != 0 {
        return e2e::skip("there is no `script` (Debian: bsdutils) that makes a terminal");
    }
    for command in ["backup -".to_owned(), format!("import - --from 127.0.0.1:{}", cluster.nodes[0].api_port)] {
        let run = sh.run(&format!("script -qec 'quorate {command}' /dev/null"));
        assert!(run.code == 1 && run.out.contains("is a terminal"), "{command}: {run:?}");
    }
}

#[test]
fn keys_are_shown_as_they_were_typed() {
    let cluster = Cluster::started("cli-key-text", 1);
    let sh = Shell::of(&cluster);
    sh.ok("quorate put 'a b/c:d' 1");
    for (command, part) in [("who 'a b/c:d'", "a b/c:d was"), ("usage", "a b/"), ("usage 'a b/'", "a b/ (keys")] {
        let printed = sh.ok(&format!("quorate {command}"));
        assert!(printed.contains(part), "{command}: {printed}");
    }
}

#[test]
fn invalid_value_or_revision_gets_a_hint() {
    let cluster = Cluster::started("cli-way-out", 1);
    let mut client = e2e::http::Client::new(cluster.nodes[0].api_port, e2e::DEADLINE);
    let response = client.send("PUT", "/kv/a", Some(b"hello".as_slice())).expect("a response");
    assert!(["double quotes", "application/octet-stream"].iter().all(|part| response.text().contains(part)));
    let sh = Shell::of(&cluster);
    sh.ok("quorate put k 1 --if-absent");
    sh.fails("quorate get k --revision 999", 1, "`quorate status` shows the current one");
}
