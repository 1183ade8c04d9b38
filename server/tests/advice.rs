//! The commands that errors, log lines, health findings and alerts advise.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_server::{ConfigError, Invocation};

const SOURCES: [&str; 5] = ["src", "store/src", "../core/kv/src", "../io/src", "../deploy/monitoring"];

fn files(path: &Path) -> Vec<PathBuf> {
    if path.is_dir() {
        let entries = fs::read_dir(path).expect("a directory of the workspace");
        return entries.flat_map(|entry| files(&entry.expect("it can be read").path())).collect();
    }
    let is_text = path.extension().is_some_and(|it| it == "rs" || it == "yml");
    let is_test = |part: &std::ffi::OsStr| ["tests", "tests.rs", "conventions.rs"].iter().any(|name| part == *name);
    Vec::from_iter((is_text && !path.iter().any(is_test)).then(|| path.to_owned()))
}

/// Each source file without its comments and tests, and with its wrapped strings joined. Cargo runs a test in the
/// directory of its package.
fn messages() -> Vec<(String, String)> {
    let read = |path: PathBuf| {
        let text = fs::read_to_string(&path).expect("UTF-8");
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let lines = code.lines().map(str::trim).filter(|line| !line.starts_with("//"));
        let lines: Vec<_> = lines.map(|line| line.trim_end_matches(" \\")).collect();
        (path.display().to_string(), lines.join(" "))
    };
    SOURCES.iter().flat_map(|dir| files(Path::new(dir))).map(read).collect()
}

fn with_example_values(command: &str) -> Vec<String> {
    let command = command.replace("{{ $labels.instance }}", "ADDR").replace("{{ $labels.member }}", "n1");
    let value = |word| match word {
        "ADDR" | "PEER_ADDR" | "URL" => "127.0.0.1:1",
        "{}" if command.starts_with("member add") => "127.0.0.1:1",
        "SIZE" => "1GiB",
        "N" => "1",
        _ if str::starts_with(word, '{') => "n1",
        _ => word,
    };
    ["quorate"].into_iter().chain(command.split_whitespace().map(value)).map(str::to_owned).collect()
}

#[test]
fn every_advised_command_parses() {
    let mut steps = 0;
    for (path, text) in messages() {
        // A finding or an alert gives a step to copy. Other messages may only name a command.
        let is_step = path.contains("service/health") || path.ends_with(".yml");
        for command in text.split("`quorate ").skip(1).filter_map(|rest| rest.split('`').next()) {
            steps += usize::from(is_step);
            if let Err(ConfigError::Usage(error)) = Invocation::parse(with_example_values(command)) {
                let is_only_named = error.starts_with("the following required arguments were not provided");
                assert!(is_only_named && !is_step, "{path}: `quorate {command}`: {error}");
            }
        }
    }
    assert!(steps > 30, "only {steps} commands were found in findings and alerts");
}

#[test]
fn no_message_advises_a_raw_request_or_etcdctl_for_maintenance() {
    let raw = ["PUT /cluster/", "GET /cluster/history", "of /cluster/limits"];
    for (path, text) in messages() {
        for advice in raw.into_iter().chain(["etcdctl alarm", "etcdctl compact", "etcdctl defrag"]) {
            assert!(!text.contains(advice), "{path}: {advice}");
        }
    }
}
