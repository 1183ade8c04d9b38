//! Walks all commands, and checks the conventions that each must follow.

use std::collections::BTreeSet;

use e2e::{Cluster, Node, start_node};
use serde_json::Value;

use super::shell::Shell;
use super::tls::with_tls;

/// A use of every command, in an order in which all succeed. `$c0` has C0, DEL, C1 and bidirectional controls, and
/// `$bidi` only the last, because the name of a user can have no others.
const USES: &[(&str, &str)] = &[
    ("put", r#""k$c0" "\"v$c1\"" --ttl 1h"#),
    ("get", r#""k$c0""#),
    ("list", ""),
    ("history", r#""k$c0""#),
    ("txn", "txn.json"),
    ("watch", "--from-revision 1 --count 1"),
    ("who", r#""k$c0""#),
    ("usage", ""),
    ("slow", ""),
    ("clients", ""),
    ("log-level", ""),
    ("lease grant", "1h"),
    ("lease list", ""),
    ("lease show", "$lease"),
    ("lease renew", "$lease"),
    ("lease keep", "$lease"),
    ("lease revoke", "$lease"),
    ("lock", r#"l --holder "$c0" -- quorate lock l --show -o json"#),
    ("del", r#""k$c0""#),
    ("revert", "--prefix k --to-revision 2 --yes"),
    ("status", ""),
    ("ready", ""),
    ("quota", "--size 1GiB"),
    ("retention", "--age 2h"),
    ("compact", "now"),
    ("defrag", "--all"),
    ("scrub", "now"),
    ("alarm list", ""),
    ("alarm disarm", ""),
    ("member list", ""),
    ("member add", "n2 $peer --learner --wait"),
    ("member promote", "n2"),
    ("leader transfer", "n1"),
    ("member remove", "n2"),
    ("backup", r#""b$c0""#),
    ("verify", r#""b$c0""#),
    ("restore", r#""b$c0" --data-dir "d$c0""#),
    ("inspect", r#""d$c0""#),
    ("repair", r#""d$c0" "s$c0""#),
    // The check fails without etcd's data, and prints its report.
    ("migrate", r#"--check --data-dir "d$c0" | cat"#),
    ("import", r#""i$c0" --from $QUORATE_API"#),
    ("bench", "--seconds 1 --warm-up 0 --clients 1"),
    ("tls init", r#"--dir "t$c0""#),
    ("tls renew", r#"--dir "t$c0""#),
    ("tls show", r#""t$c0""#),
    ("completions", "bash"),
    ("man", r#""m$c0""#),
    ("role add", r#""r$bidi""#),
    ("role grant", r#""r$bidi" read "k$c0""#),
    ("role list", ""),
    ("role show", r#""r$bidi""#),
    ("user add", r#""u$bidi" --new-password-file password"#),
    ("user grant", r#""u$bidi" "r$bidi""#),
    ("user list", ""),
    ("user show", r#""u$bidi""#),
    ("user passwd", r#""u$bidi" --new-password-file password"#),
    ("auth enable", "--new-password-file password"),
    ("auth status", ""),
    ("auth login", r#""u$bidi" --password-file password"#),
    ("auth whoami", r#"--user "u$bidi" --password-file password"#),
    ("auth disable", "--user root --password-file password"),
    ("user logout", r#""u$bidi""#),
    ("user revoke", r#""u$bidi" "r$bidi""#),
    ("user delete", r#""u$bidi""#),
    ("role revoke", r#""r$bidi" "k$c0""#),
    ("role delete", r#""r$bidi""#),
];

/// A shell with the variables and files of [`USES`].
fn prepared(sh: &Shell, lease: &str, peer_port: u16) -> Shell {
    sh.ok(r#"echo secret > password; echo '{"then": [{"get": {"prefix": "k"}}]}' > txn.json"#);
    let controls = "bidi='\u{202e}\u{2066}\u{200f}\u{61c}'; c1=\"\u{7f}\u{9b}$bidi\"; c0=\"\u{1b}$c1\"";
    sh.with(&format!("{controls}; lease={lease}; peer=127.0.0.1:{peer_port}"))
}

fn is_control(c: char) -> bool {
    c != '\n' && (c.is_control() || "\u{202e}\u{2066}\u{200f}\u{61c}".contains(c))
}

/// The commands below `path` that have no subcommands, as the help lists them.
fn commands(sh: &Shell, path: &str) -> BTreeSet<String> {
    let help = sh.ok(&format!("quorate {path} --help"));
    let Some((_, rest)) = help.split_once("\nCommands:\n") else { return [path.trim().to_owned()].into() };
    let names = rest.lines().take_while(|line| !line.is_empty()).filter(|line| !line.starts_with("   "));
    let names = names.filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help");
    names.flat_map(|name| commands(sh, &format!("{path} {name}"))).collect()
}

fn flags(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| c != '-' && !c.is_alphanumeric());
    words.filter(|word| word.starts_with("--") && word.len() > 2).collect()
}

#[test]
fn the_walk_has_every_command_and_each_has_help() {
    let cluster = Cluster::new("cli-walk", 1);
    let sh = Shell::of(&cluster);
    for (command, _) in USES {
        assert!(sh.ok(&format!("QUORATE_DIALECT=etcd quorate help {command}")).contains("Examples:"), "{command}");
    }
    assert_eq!(commands(&sh, ""), USES.iter().map(|(command, _)| (*command).to_owned()).collect());
}

#[test]
fn every_command_prints_json_without_control_characters() {
    let mut cluster = Cluster::new("cli-walk-json", 1);
    let audit_log = format!("--audit-log={}", cluster.directory().path().join("audit").display());
    let timeouts = ["--heartbeat-ms=200", "--election-timeout-min-ms=1200", "--election-timeout-max-ms=1800"];
    cluster.flags = timeouts.into_iter().map(str::to_owned).chain([audit_log]).collect();
    cluster.start(0);
    let sh = Shell::of(&cluster);
    let mut new = Node::new("n2", cluster.directory());
    sh.ok("quorate ready --wait 1m");
    start_node(&mut new, &[&timeouts[..], &["--initial-cluster-state=existing"]].concat());
    sh.wait_ok(&format!("quorate ready --api 127.0.0.1:{} 2>&1 | grep admitted", new.api_port));
    let sh = prepared(&sh, &sh.ok("quorate lease grant 1h -o raw"), new.peer_port);

    let mut wrong = Vec::new();
    let mut check = |what: &str, text: &str, more: &str| {
        let is_json = text.lines().all(|line| serde_json::from_str::<Value>(line).is_ok());
        if text.is_empty() || !is_json || text.contains(is_control) || more.contains(is_control) {
            wrong.push(format!("{what}: {text:?} {more:?}"));
        }
    };
    for (command, args) in USES {
        let line = format!("quorate {command} -o json {args}");
        if *command == "lease keep" {
            let _endless = sh.start("kept", &line);
            check(command, &sh.wait_lines("kept", 1)[0], "");
        } else {
            // A completion script does not fit into a pipe's buffer.
            let run = sh.run(&format!("{line} > printed"));
            let printed = if run.code == 0 { sh.wait_lines("printed", 0).join("\n") } else { String::new() };
            check(command, &printed, &run.err);
        }
    }
    sh.wait_ok("grep -q 'role delete' audit");
    let audit = sh.ok("cat audit");
    check("the audit log", &audit, "");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(audit.contains(r"u\u202e"), "{audit}");
}

#[test]
fn no_error_advises_a_flag_that_its_command_refuses() {
    let (_tls, required) = with_tls("cli-walk-tls", 1, &["--client-cert-auth"]);
    let (_users, anonymous) = with_tls("cli-walk-users", 1, &[]);
    let stopped = Cluster::new("cli-walk-stopped", 1);
    anonymous.ok("quorate auth enable --tls-dir tls --no-password");
    let mistakes = [
        ("no TLS", required.clone(), ""),
        ("an unknown CA", required.with("export QUORATE_API=https://$QUORATE_API SSL_CERT_FILE=other/ca.pem"), ""),
        ("no certificate", required.clone(), "--cacert tls/ca.pem"),
        ("no authentication", anonymous.clone(), "--cacert tls/ca.pem"),
        ("no password", anonymous, "--cacert tls/ca.pem --user alice"),
        ("no node", Shell::of(&stopped), ""),
    ];
    required.ok("quorate tls init --dir other");
    // The others have credentials of their own, or would change the node for the commands after them.
    let uses = USES.iter().filter(|(_, args)| !args.contains("-password-file"));
    let uses = uses.map(|(command, args)| (command, args, required.run(&format!("quorate {command} --help")).out));
    let uses: Vec<_> = uses.filter(|(.., help)| help.contains("--cacert")).collect();
    let mut wrong = Vec::new();
    let mut advised = 0;
    for (mistake, sh, flag) in mistakes {
        let sh = prepared(&sh, "1f", stopped.nodes[0].peer_port).with("export QUORATE_TIMEOUT=2s");
        for (command, args, help) in &uses {
            let error = sh.run(&format!("quorate {command} {flag} {args}")).err;
            advised += flags(&error).len();
            if !flags(&error).is_subset(&flags(help)) {
                wrong.push(format!("{command} with {mistake}: {error}"));
            }
        }
    }
    assert!(wrong.is_empty() && advised > 200, "{advised} flags were advised\n{}", wrong.concat());
}
