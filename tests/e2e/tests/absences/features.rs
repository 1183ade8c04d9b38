//! What Cargo features leave out of an application's build. `.ci/run features` compiles the combinations.

use std::collections::BTreeSet;

use super::cargo;

const API_CRATES: [&str; 9] = ["axum", "flate2", "h2", "http", "hyper", "rcgen", "tonic", "tower", "yaml-rust2"];
const TLS_CRATES: [&str; 4] = ["cc", "ring", "rustls", "x509-parser"];
const BACKUP_CRATES: [&str; 4] = ["age", "aws-sigv4", "ureq", "webpki-roots"];

/// The crates of a build without default features, each with its version and its features.
fn build_of(selection: &str) -> BTreeSet<String> {
    let command = format!("tree --locked --offline -e normal,build --prefix none --no-default-features {selection}");
    let arguments = Vec::from_iter(command.split(' ').chain(["--format", "{p} [{f}]"]));
    let tree = cargo(&arguments);
    tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

fn compiles(build: &BTreeSet<String>, name: &str) -> bool {
    build.iter().any(|line| line.split(' ').next() == Some(name))
}

#[test]
fn only_their_features_bring_http_and_tls() {
    let cases = [
        ("-p quorate", false, false),
        ("-p quorate-store --features embedded", false, false),
        ("-p quorate-sim --features default", false, false),
        ("-p quorate-store-sim", false, false),
        ("-p quorate --features default", false, true),
        ("-p quorate-store --features embedded,tls", false, true),
        ("-p quorate-store --features default", true, true),
        ("-p quorate-server", true, true),
    ];
    for (selection, has_api, has_tls) in cases {
        let build = build_of(selection);
        for name in API_CRATES {
            assert_eq!(compiles(&build, name), has_api, "{name} in {selection}");
        }
        for name in TLS_CRATES {
            assert_eq!(compiles(&build, name), has_tls, "{name} in {selection}");
        }
    }
}

#[test]
fn a_client_compiles_no_node() {
    let node = ["quorate", "openraft", "openraft-rt", "redb", "axum", "hyper", "argon2", "prost-build"];
    for selection in ["-p quorate-store --features client", "-p quorate-store --features client,tls"] {
        let build = build_of(selection);
        assert!(compiles(&build, "h2"));
        assert_eq!(node.into_iter().find(|name| compiles(&build, name)), None, "{selection}");
    }
}

#[test]
fn only_its_feature_brings_the_crates_of_backup() {
    let cases = [
        ("-p quorate-store --features default", false),
        ("-p quorate-store --features backup", true),
        ("-p quorate-server", true),
    ];
    for (selection, has_backup) in cases {
        let build = build_of(selection);
        for name in BACKUP_CRATES {
            assert_eq!(compiles(&build, name), has_backup, "{name} in {selection}");
        }
    }
}

/// Otherwise an application's first `cargo test` compiles the node again.
#[test]
fn simulator_changes_no_feature_of_an_application() {
    let cases = [
        ("-p quorate", "-p quorate-sim --features quorate-sim/default"),
        ("-p quorate-store --features quorate-store/embedded", "-p quorate-store-sim"),
        ("-p quorate-store --features quorate-store/default", "-p quorate-store-sim"),
    ];
    for (library, simulator) in cases {
        let alone = build_of(library);
        let together = build_of(&format!("{library} {simulator}"));
        let changed = Vec::from_iter(alone.difference(&together));
        assert!(changed.is_empty(), "{simulator} adds features to {changed:?}; enable them in io/Cargo.toml");
    }
}
