//! Commands return the bytes that were stored, and escape them for a terminal.

use std::fs;

use e2e::Cluster;

use super::shell::Shell;

const VALUES: [&[u8]; 13] = [
    b"",
    b"\n",
    b"text",
    b"text\n",
    b"text\n\n",
    b"a\r\nb\r\n",
    b"\xff\x00\x1b[2J\xc2\x9b\\x00",
    b"\xef\xbb\xbf{}\r\n",
    b"7",
    b"7\n",
    b" {\"a\": 1.50}\r\n",
    b"{\r\n\t\"a\": 1\r\n}",
    b"{\n  \"a\": \"\xc2\x9b\"\n}\n",
];

#[test]
fn get_returns_the_file_that_put_has_read() {
    let cluster = Cluster::started("cli-bytes-get", 1);
    let sh = Shell::of(&cluster);
    for value in VALUES {
        fs::write(cluster.directory().path().join("in"), value).expect("it can be written");
        sh.ok("quorate put k < in && quorate get k > out && cmp in out");
        sh.ok("cat in | quorate put k --if-exists && quorate get k | cmp in -");
    }
    assert_eq!(sh.ok("echo ' 7' | quorate put k --json >&2; quorate get k; echo ."), "7.");
    assert_eq!(sh.ok("echo 7 | quorate put k --bytes >&2; quorate get k; echo ."), "7\n.");
}

#[test]
fn commands_for_several_values_add_only_a_missing_newline() {
    let cluster = Cluster::started("cli-bytes-lines", 1);
    let sh = Shell::of(&cluster);
    let write = |name: &str, bytes: &[u8]| fs::write(cluster.directory().path().join(name), bytes).expect("a file");
    write("txn", br#"{"then": [{"get": {"key": "k"}}]}"#);
    sh.ok("quorate put k 0 --if-absent");
    for value in VALUES {
        write("in", value);
        write("line", &[value.strip_suffix(b"\n").unwrap_or(value), b"\n"].concat());
        let revision = sh.ok("quorate put k -o raw < in");
        let watch = format!("watch k --count 1 --from-revision {revision}");
        for command in ["list k", "history k --limit 1", "txn txn", &watch] {
            sh.ok(&format!("quorate {command} -o raw | cmp line -"));
        }
        sh.ok(&format!("quorate {watch} --exec 'cmp in -'"));
        sh.ok(&format!("quorate get k --with-revision > out; (printf '{revision} '; cat line) | cmp out -"));
    }
}

#[test]
fn redirected_names_are_not_escaped() {
    let cluster = Cluster::started("cli-bytes-names", 1);
    let sh = Shell::of(&cluster).with(r#"name=$(printf 'a\t\r\033\377'); file=$(printf 'b\r\033')"#);
    sh.ok(r#"quorate put "$name" 1; printf '%s\n' "$name" > name; quorate list --keys-only | cmp name -"#);
    sh.ok(r#"quorate backup "$file" -o raw > printed; test -f "$(cat printed)""#);
    // Otherwise the key would pass for two, and a script would act on the key `c`.
    assert_eq!(sh.ok("quorate put 'b\nc' 1 >&2; quorate list b --keys-only"), r"b\nc");
}

#[test]
fn stored_text_cannot_control_a_terminal() {
    let cluster = Cluster::started("cli-bytes-terminal", 1);
    let sh = Shell::of(&cluster).with(r#"export text="$(printf 'x\033[2J\302\233\r')" NO_COLOR=1"#);
    if sh.run("script -qec true /dev/null").code != 0 {
        return e2e::skip("there is no `script` (Debian: bsdutils) that makes a terminal");
    }
    let screen = |command: &str| sh.ok(&format!("script -qec 'quorate {command}' /dev/null")).replace("\r\n", "\n");
    let lease = sh.ok("quorate lease grant 1h -o raw");
    let revision = sh.ok(&format!(r#"quorate put "$text" "$text" --lease {lease} -o raw"#));
    sh.ok(r#"echo '{"then": [{"get": {"prefix": "x"}}]}' > txn"#);
    for command in [
        r#"get "$text""#,
        r#"get "$text" --with-revision"#,
        "list",
        "list --keys-only",
        r#"history "$text""#,
        r#"who "$text""#,
        "txn txn",
        &format!("watch --count 1 --from-revision {revision}"),
        &format!("lease show {lease}"),
        r#"lock l --holder "$text" -- quorate lock l --show"#,
        &format!("revert --prefix x --to-revision {} --dry-run", revision.parse::<u64>().expect("a revision") - 1),
    ] {
        let screen = screen(command);
        assert!(screen.contains(r"x\x1b[2J\xc2\x9b\r"), "{command}: {screen:?}");
        assert!(!screen.contains(['\x1b', '\u{9b}']), "{command}: {screen:?}");
    }
    // The prompt starts on a new line.
    assert_eq!(sh.ok("quorate put k v >&2; script -qec 'quorate get k' /dev/null; echo ."), "v\r\n.");
}
