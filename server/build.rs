//! Finds the commit that `quorate --version` names. Releases can share a version number, but not a commit.
#![allow(clippy::disallowed_macros, reason = "a build script talks to cargo on stdout")]

use std::path::Path;
use std::process::Command;
use std::{env, fs};

/// Names the commit where the source has no Git metadata, as in an archive.
const OVERRIDE: &str = "SOURCE_COMMIT";

fn main() {
    println!("cargo::rerun-if-env-changed={OVERRIDE}");
    let given = env::var(OVERRIDE).ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(commit_of_package).or_else(commit_of_checkout);
    // Not `QUORATE_…`: `cargo run` passes it on, and a node warns of unknown variables with that prefix.
    println!("cargo::rustc-env=BUILD_COMMIT={:.12}", commit.as_deref().unwrap_or("unknown"));
}

/// `cargo package` records the commit in this file.
fn commit_of_package() -> Option<String> {
    let info = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    let (_, rest) = info.split_once("\"sha1\"")?;
    rest.split('"').nth(1).map(str::to_owned)
}

fn commit_of_checkout() -> Option<String> {
    // An unpacked archive can lie within an unrelated repository.
    git(&["ls-files", "--error-unmatch", "Cargo.toml"])?;
    let branch = git(&["rev-parse", "--symbolic-full-name", "HEAD"])?;
    for name in ["HEAD", "logs/HEAD", &branch, "reftable"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // For a missing file, cargo would rebuild the package every time.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
