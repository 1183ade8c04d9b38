//! Checks the manifests in `deploy/kubernetes`. `kubernetes-validate` (from PyPI) validates them against the Kubernetes
//! schemas in strict mode, so unknown fields are errors. Their variables and commands are run against the binary.
//! `tests/deploy/manifests/run` applies them to a real control plane.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use e2e::{Cluster, cli_ok, output, quorate};

fn path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(file)
}

fn read(file: &str) -> String {
    fs::read_to_string(path(file)).expect("it is there")
}

/// The text between the first `from` and the next `to`.
fn between<'a>(text: &'a str, from: &str, to: &str) -> &'a str {
    text.split_once(from).and_then(|(_, rest)| rest.split_once(to)).expect(from).0
}

const NODES: &str = "deploy/kubernetes/quorate.yaml";
const BACKUP: &str = "deploy/kubernetes/backup.yaml";
const POLICY: &str = "deploy/kubernetes/network-policy.yaml";
const BOOTSTRAPPED: &str = "deploy/kubernetes/once-ready/bootstrapped.yaml";
const WITH_TLS: &str = "deploy/kubernetes-tls/quorate.yaml";

/// The versions of Kubernetes to check: the oldest that has all fields, and the newest that the tool knows.
const VERSIONS: [&str; 2] = ["1.30.0", "1.37.0"];

#[test]
fn manifests_match_the_schemas() {
    for version in VERSIONS {
        let mut validate = Command::new("kubernetes-validate");
        match validate
            .args(["--strict", "--kubernetes-version", version])
            .args([NODES, BACKUP, POLICY].map(path))
            .output()
        {
            Ok(output) => {
                let text =
                    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
                assert!(output.status.success(), "{text}");
                assert_eq!(text.matches(" passed for resource ").count(), 10, "{text}");
            }
            Err(error) => {
                return e2e::skip(format_args!(
                    "there is no kubernetes-validate (pip install kubernetes-validate): {error}"
                ));
            }
        }
    }
}

#[test]
fn manifest_variables_are_known_flags() {
    let manifest = read(NODES) + &read(WITH_TLS);
    let mut command = quorate();
    command.arg("--help");
    let help = String::from_utf8(output(command).stdout).expect("UTF-8");
    let names =
        manifest.split("name: QUORATE_").skip(1).map(|rest| rest.split([',', '\n', '}']).next().unwrap_or(rest));
    let maps = read(NODES) + &read(BOOTSTRAPPED);
    let keys = maps.lines().filter_map(|line| line.strip_prefix("  QUORATE_")?.split(':').next());
    let names: Vec<_> = names.chain(keys).collect();
    assert!(names.len() > 4, "{names:?}");
    for name in names {
        assert!(help.contains(&format!("[env: QUORATE_{name}=")), "quorate has no variable QUORATE_{name}");
    }
}

#[test]
fn initial_cluster_matches_the_pods() {
    let manifest = read(NODES);
    let list: Vec<_> = between(&manifest, "QUORATE_INITIAL_CLUSTER: >-", "---").split_whitespace().collect();
    let pods: Vec<_> = (0..3).map(|pod| format!("quorate-{pod}=quorate-{pod}.quorate-peers:2380,")).collect();
    assert_eq!(list, pods);
    for line in ["replicas: 3", "serviceName: quorate-peers", "publishNotReadyAddresses: true", "name: quorate-peers"] {
        assert!(manifest.contains(line), "{line}");
    }
}

#[test]
fn no_controller_stops_a_pod_for_an_update() {
    for file in [NODES, "deploy/raftstarter/kustomization.yaml"] {
        assert!(read(file).contains("updateStrategy: {type: OnDelete"), "{file}");
    }
}

#[test]
fn a_pod_requests_more_memory_than_the_book_says_a_node_uses() {
    let limits = read("docs/src/reference/limits.md");
    let manifest = read(NODES);
    let used = between(&limits, "| memory | ", " MiB").rsplit(' ').next().expect("a range");
    let requested = between(between(&manifest, "requests:\n", "volumeMounts:"), "memory: ", "Mi");
    let mib = |text: &str| text.parse::<u32>().expect(text);
    assert!(mib(requested) > mib(used), "{requested} MiB are requested, and {used} are used");
}

#[test]
fn the_job_keeps_the_newest_backups_and_removes_none_if_it_fails() {
    let mut cluster = Cluster::started("cron-job", 1);
    cluster.put(0, "a", "1");
    let dir = cluster.directory().path().join("backups");
    let api = format!("127.0.0.1:{}", cluster.nodes[0].api_port);
    let job = || {
        let mut command = quorate();
        for word in between(&read(BACKUP), "args: [", "]").split(", ") {
            match word.trim_matches('"') {
                "/backups" => command.arg(&dir),
                "quorate:8080" => command.arg(&api),
                word => command.arg(word),
            };
        }
        let output = output(command);
        (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    };
    let names = || {
        let entries = fs::read_dir(&dir).expect("it was made").map(|entry| entry.expect("it is there").file_name());
        let mut names: Vec<_> = entries.map(|name| name.into_string().expect("UTF-8")).collect();
        names.sort();
        names
    };
    let (code, text) = job();
    assert!(code == Some(1) && text.contains("must be a directory"), "{text}");

    fs::create_dir(&dir).expect("the test's directory is writable");
    let create = |name: &str| File::create(dir.join(name)).expect("the test's directory is writable");
    let old: Vec<_> = (10..25).map(|day| format!("quorate-2001-01-{day}T031700Z.backup")).collect();
    // The last one is unreadable, so it may be the backup of another cluster.
    let others = ["monday.backup", "quorate-2000-01-02T031700Z.backup.2.part", "quorate-2000-01-03T031700Z.backup"]
        .map(str::to_owned);
    for name in &others {
        drop(create(name));
    }
    let backup = cluster.directory().path().join("backup");
    cli_ok(&cluster.nodes[0], &format!("backup {}", backup.display()));
    let copy_backup = |name: &str| fs::copy(&backup, dir.join(name)).expect("the test's directory is writable");
    for name in &old {
        copy_backup(name);
    }
    create("quorate-2000-01-01T031700Z.backup.1.part").set_modified(SystemTime::UNIX_EPOCH).expect("it is ours");
    let (code, text) = job();
    assert!(code == Some(0) && text.contains("1 key") && text.matches("removed ").count() == 2, "{text}");
    let mut kept = names();
    assert!(kept.pop().is_some_and(|new| text.contains(&new)), "{text}");
    assert_eq!(kept, [&others[..], &old[2..]].concat());

    copy_backup(&old[0]);
    let before = names();
    cluster.nodes[0].kill();
    assert_eq!(job().0, Some(1));
    assert_eq!(names(), before);
}
