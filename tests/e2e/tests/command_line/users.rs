//! `quorate auth`, `user` and `role`, and how other commands authenticate.

use e2e::Cluster;

use super::shell::Shell;

/// A node with authentication enabled, and three shells: anonymous, root, and alice, who may read and write `shop/`.
fn with_users(test: &str) -> (Cluster, [Shell; 3]) {
    let cluster = Cluster::started(test, 1);
    let anonymous = Shell::of(&cluster);
    anonymous.ok("echo 'top secret' > root.password; quorate auth enable --password-file root.password");
    let root = anonymous.with("export QUORATE_USER=root QUORATE_PASSWORD_FILE=root.password");
    root.ok("quorate role add shop && quorate role grant shop readwrite shop/ --prefix");
    root.ok("echo 'wonder:land' | quorate user add alice --role shop --new-password-file -");
    let alice = anonymous.with("export QUORATE_USER=alice QUORATE_PASSWORD=wonder:land");
    (cluster, [anonymous, root, alice])
}

#[test]
fn no_copy_of_a_protected_store_is_restored_open_without_a_flag() {
    let (mut cluster, [anonymous, root, alice]) = with_users("cli-copies");
    root.ok("quorate put shop/a 1 && quorate role grant shop read '' --prefix");
    root.ok("quorate backup native && quorate backup etcd --format etcd");
    let import = "quorate import --from $QUORATE_API";
    anonymous.ok(&format!("{import} as-root --user root --password-file root.password"));
    let as_alice = format!("echo wonder:land | {import} --user alice --password-file -");
    assert!(anonymous.ok(&format!("{as_alice} as-alice 2>&1")).contains("--root-password-file"));
    cluster.nodes[0].kill();
    anonymous.ok("quorate repair n1 repaired");

    let restore = |cluster: &mut Cluster, file: &str| {
        let command = cluster.command(0);
        let flags = Vec::from_iter(command.get_args().map(|arg| arg.to_string_lossy()));
        anonymous.ok(&format!("rm -r n1 && quorate restore {file} {}", flags.join(" ")));
        cluster.start(0);
        cluster.nodes[0].wait_ready();
    };
    for file in ["as-alice", "native", "etcd", "as-root", "repaired"] {
        restore(&mut cluster, file);
        anonymous.fails("quorate get shop/a", 26, "--user");
        if file == "as-alice" {
            assert!(cluster.nodes[0].process().log().contains("restart a node with --root-password-file"));
            cluster.nodes[0].kill();
            let mut command = cluster.command(0);
            command.arg("--root-password-file").arg(cluster.directory().path().join("root.password"));
            cluster.nodes[0].start(command);
            cluster.nodes[0].wait_ready();
        }
        assert_eq!(root.ok("quorate get shop/a -o raw"), "1");
        if file == "repaired" {
            alice.ok(&format!("{as_alice} open --allow-open"));
        }
        cluster.nodes[0].kill();
    }
    restore(&mut cluster, "open");
    assert_eq!(anonymous.ok("quorate get shop/a -o raw"), "1");
}

#[test]
fn users_and_roles_are_managed() {
    let (_cluster, [anonymous, root, alice]) = with_users("cli-users");
    assert_eq!(anonymous.ok("quorate auth status -o raw; quorate ready"), "on\nready");
    assert!(anonymous.ok("quorate auth enable").contains("already"));
    assert_eq!(root.ok("quorate user list"), "USER   PASSWORD  ROLES\nalice  yes       shop\nroot   yes       root");
    root.ok("quorate role add 'a/b c' && quorate user grant alice 'a/b c'");
    for (access, keys) in [("read", "'k &'"), ("write", "m --to o"), ("read", "x --from-key")] {
        root.ok(&format!("quorate role grant 'a/b c' {access} {keys}"));
    }
    let permissions = alice.ok("quorate auth whoami");
    for part in
        ["alice\n", "the key k &", "from m to before o", "from x on", "readwrite  the keys that begin with shop/"]
    {
        assert!(permissions.contains(part), "{permissions}");
    }
    assert_eq!(root.ok("quorate user show alice"), permissions);
    alice.ok("quorate put n 1");
    root.ok("quorate put 'k &' '[1.50]' --ttl 1h");
    assert_eq!(alice.ok("quorate get 'k &' -o json"), root.ok("quorate list k -o json"));
    root.ok("quorate role revoke 'a/b c' m --to o && quorate role revoke 'a/b c' x --from-key");
    alice.fails("quorate put n 2", 27, "whoami");
    assert_eq!(
        root.ok("quorate role show 'a/b c' -o json"),
        r#"{"name":"a/b c","permissions":[{"access":"read","key":"k%20%26"}]}"#
    );
    assert_eq!(root.ok("quorate role delete 'a/b c' -o raw; quorate role list -o raw"), "root\nshop");

    root.fails("quorate user add alice", 21, "exists already");
    root.fails("quorate role add shop", 21, "already");
    root.fails("quorate user add bob --role none", 20, "no such role");
    root.fails("quorate user add bob", 2, "--new-password-file");
    root.fails("quorate user add bob --new-password-file /dev/null", 2, "empty");
    root.fails("quorate user show bob", 20, "`quorate user list`");
    root.fails("quorate role revoke shop other", 20, "no permission");
    root.fails("quorate role grant shop read ''", 2, "--prefix");
    root.fails("quorate user delete root", 21, "root");

    alice.ok("echo new | quorate user passwd --new-password-file -");
    alice.fails("quorate auth whoami", 26, "password");
    assert_eq!(alice.ok("QUORATE_PASSWORD=new quorate auth whoami -o raw"), "alice");
    assert_eq!(root.ok("quorate user delete alice -o json; quorate user list -o raw"), "{\"user\":\"alice\"}\nroot");
    root.ok("quorate auth disable");
    anonymous.ok("quorate put a 1");
    assert!(anonymous.ok("quorate auth enable").contains("the password that it had"));
    root.ok("quorate get a");
}

#[test]
fn every_command_authenticates_and_explains_failures() {
    let (_cluster, [anonymous, root, alice]) = with_users("cli-login");
    let bench = "bench --clients 2 --seconds 1 --warm-up 0";
    let grpc_bench = &format!("{bench} --load put");
    for command in [
        "put a 1",
        "list",
        "backup - > saved",
        "backup . --keep 1",
        "usage",
        "log-level",
        "user list",
        bench,
        grpc_bench,
    ] {
        anonymous.fails(&format!("quorate {command}"), 26, "--user");
        alice.fails(&format!("quorate {command}"), 27, "whoami");
        root.ok(&format!("quorate {command}"));
    }
    for command in ["status", "member list", "lease grant 5s"] {
        anonymous.fails(&format!("quorate {command}"), 26, "--user");
        alice.ok(&format!("quorate {command}"));
    }
    let import = "quorate import copy --from $QUORATE_API";
    root.fails(import, 26, "requires a user");
    anonymous.fails(&format!("echo wonder:land | {import} --user alice --password-file -"), 27, "role root");
    anonymous.ok(&format!("{import} --user root --password-file root.password"));
    anonymous.fails("quorate get a --user root", 2, "--password-file");
    anonymous.fails("quorate status --user root --password-file nowhere", 2, "nowhere");
    assert!(!anonymous.run("quorate get a --user root:hush").err.contains("hush"));

    assert_eq!(alice.ok("umask 0; quorate auth login --token-file token -o raw; stat -c %a token"), "600");
    anonymous.ok("quorate put shop/a 1 --token-file token");
    anonymous.ok("quorate user logout --token-file token");
    anonymous.fails("quorate get shop/a --token-file token", 26, "--token-file");
    assert_eq!(alice.ok("quorate auth login | QUORATE_USER= quorate get shop/a --token-file -"), "1");
    anonymous.fails("QUORATE_PASSWORD=wrong quorate auth login alice", 26, "password");
}

#[test]
fn a_password_with_invisible_characters_is_not_set_but_still_works() {
    let (cluster, [anonymous, root, _]) = with_users("cli-password-space");
    for (line, why) in [
        (r"secret \n", "ends in a space"),
        (r"secret \r\n", "ends in a space"),
        (r"secret\t", "ends in the invisible character U+0009"),
        (r"secret\302\240\n", "ends in the invisible character U+00A0"),
        (r" secret\n", "begins with a space"),
        (r"\377\376s\0e\0c\0\r\0\n\0", "UTF-8"),
        (r"s\0e\0c\0\n\0", "UTF-16"),
    ] {
        anonymous.ok(&format!("printf '{line}' > new"));
        root.fails("quorate user passwd alice --new-password-file new", 2, why);
        root.fails("quorate user add bob --new-password-file - < new", 2, why);
    }
    root.fails("quorate user show bob", 20, "no such user");
    root.ok("echo 'two words' | quorate user add bob --new-password-file -");

    // The API takes any password, as etcd's does.
    let headers = [("authorization", &*format!("Bearer {}", root.ok("quorate auth login")))];
    let mut client = e2e::http::Client::new(cluster.nodes[0].api_port, e2e::DEADLINE);
    let set = client.send_with("PUT", "/auth/users/bob/password", &headers, Some(br#"{"password": "secret "}"#));
    assert_eq!(set.expect("a response").status, 204);
    anonymous.ok("echo 'secret ' > new; quorate auth whoami --user bob --password-file new");

    root.ok("quorate auth disable");
    anonymous.ok("quorate user delete root");
    anonymous.fails("quorate auth enable --new-password-file new", 2, "ends in a space");
    anonymous.fails("quorate auth enable --password-file new", 2, "ends in a space");
}

#[test]
fn byte_order_mark_is_not_part_of_a_password_or_token() {
    let (_cluster, [anonymous, root, alice]) = with_users("cli-byte-order-mark");
    let mark = |text: &str, file: &str| anonymous.ok(&format!(r"printf '\357\273\277%s\r\n' '{text}' > {file}"));
    mark("wonder:land", "password");
    anonymous.ok("quorate put shop/a 1 --user alice --password-file password");
    anonymous.ok("quorate put shop/a 2 --user alice --password-file - < password");
    mark(&alice.ok("quorate auth login"), "token");
    anonymous.ok("quorate put shop/a 3 --token-file token");
    mark("second", "password");
    root.ok("quorate user passwd alice --new-password-file password");
    alice.ok("QUORATE_PASSWORD=second quorate put shop/a 4");
    mark("", "password");
    root.fails("quorate user passwd alice --new-password-file password", 2, "empty");
}

#[test]
fn long_command_survives_logout_but_not_permission_loss() {
    let (_cluster, [_, root, alice]) = with_users("cli-permissions");
    let first = alice.ok("quorate put shop/a 1 --if-absent -o raw");
    let echo = "echo $QUORATE_USER ${QUORATE_PASSWORD-none}";
    assert_eq!(alice.ok(&format!("quorate lock shop/l -- sh -c '{echo}'")), "alice none");
    let mut watch =
        alice.start("watch", &format!("quorate watch shop/a --from-revision {first} --exec '{echo} >> seen'"));
    let mut lock = alice.start("lock", "quorate lock shop/l");
    let mut keep = alice.start("keep", "quorate lease keep $(quorate lease grant 4s -o raw)");
    for file in ["seen", "lock", "keep"] {
        alice.wait_lines(file, 1);
    }
    root.ok("quorate user logout alice && quorate put shop/a 2");
    assert_eq!(alice.wait_lines("seen", 2), ["alice none"; 2]);
    root.ok("quorate lock shop/l --show && quorate user revoke alice shop");
    assert_eq!(watch.wait().code(), Some(27), "{}", watch.log());
    assert_eq!(lock.wait().code(), Some(123), "{}", lock.log());
    assert!(lock.log().contains("whoami"), "{}", lock.log());
    root.ok("quorate user delete alice");
    assert_eq!(keep.wait().code(), Some(26), "{}", keep.log());
}

#[test]
fn password_prompt_does_not_echo() {
    let cluster = Cluster::started("cli-prompt", 1);
    let sh = Shell::of(&cluster);
    if sh.run("script --version").code != 0 {
        return e2e::skip("`script` (Debian: bsdutils) is not installed");
    }
    // Types each response when its prompt appears, and returns the screen contents.
    let interact = |line: &str, responses: &[(&str, &str)]| {
        let wait = |text| format!("for i in $(seq 500); do grep -q '{text}' screen && break; sleep 0.05; done;");
        let typing = responses.iter().map(|(prompt, keys)| format!("{} printf '{keys}';", wait(*prompt)));
        let typing = typing.collect::<String>() + &wait("speed");
        let script = format!("script -qc 'trap : INT; {line}; echo code $?; stty -a' /dev/null");
        sh.ok(&format!(": > screen; ({typing}) | {script} > screen; cat screen"))
    };
    let screen = interact("quorate auth enable", &[("New password", "hush\\n"), ("Confirm the password", "other\\n")]);
    assert!(screen.contains("differ") && screen.contains("code 2"), "{screen}");
    let screen = interact("quorate auth enable", &[("New password", "hush\\n"), ("Confirm the password", "hush\\n")]);
    assert!(screen.contains("code 0") && !screen.contains("hush"), "{screen}");
    let screen = interact("quorate auth whoami --user root", &[("Password of root", "hush\\n")]);
    assert!(
        screen.contains("code 0") && screen.matches("Password").count() == 1 && !screen.contains("hush"),
        "{screen}"
    );
    let screen = interact("quorate status --user root", &[("Password of root", "\\003")]);
    assert!(screen.contains("code 1") && screen.contains(" echo "), "{screen}");
}
