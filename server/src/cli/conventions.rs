//! Tests of what the parser promises for every command.

use std::collections::BTreeSet;

use clap::CommandFactory;

use super::{Cli, Invocation};
use crate::config::ConfigError;

/// Every visible command, the node included, with the words after `quorate` that name it.
fn commands() -> Vec<(String, clap::Command)> {
    let mut found = Vec::new();
    let mut pending = vec![(String::new(), Cli::command())];
    while let Some((path, command)) = pending.pop() {
        let below = command.get_subcommands().filter(|below| !below.is_hide_set());
        pending.extend(below.map(|below| (format!("{path} {}", below.get_name()), below.clone())));
        found.push((path, command));
    }
    found
}

fn flags(command: &clap::Command) -> BTreeSet<String> {
    let names = |arg: &'_ clap::Arg| {
        let names = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
        Vec::from_iter(names.map(|name| format!("--{name}")))
    };
    command.get_arguments().flat_map(names).collect()
}

fn parse(line: &str) -> Result<Invocation, ConfigError> {
    Invocation::parse(["quorate"].into_iter().chain(line.split_whitespace()))
}

fn help(line: &str) -> String {
    match parse(line) {
        Err(ConfigError::Information(text)) => text,
        other => panic!("{line}: {other:?}"),
    }
}

#[test]
fn help_is_a_command_for_every_command() {
    for (path, _) in commands() {
        // Only `--help` has a short form, so the layouts differ.
        let flags = |text: String| {
            let words = text.split(|c: char| c != '-' && !c.is_alphanumeric());
            BTreeSet::from_iter(words.filter(|word| word.starts_with("--")).map(str::to_owned))
        };
        let text = help(&format!("help {path}"));
        assert!(text.contains(&format!("Usage: quorate{path}")), "{path}");
        assert_eq!(flags(text), flags(help(&format!("{path} --help"))), "{path}");
    }
    for line in ["help --dialect hraftd", "restore --dialect hraftd --help"] {
        assert!(help(line).contains("--raddr"), "{line}");
    }
    let about = help("--help").split_whitespace().collect::<Vec<_>>().join(" ");
    for part in ["replicated key-value store", "etcd's API", "REST", "the server and the client"] {
        assert!(about.contains(part), "{part}");
    }
}

#[test]
fn a_tip_names_only_flags_that_the_command_accepts() {
    for (path, command) in commands() {
        for flag in ["--password", "--api"] {
            for line in [format!("{flag} {path}"), format!("{path} {flag}")] {
                let Err(ConfigError::Usage(error)) = parse(&line) else { continue };
                let Some((_, tip)) = error.split_once("tip: ") else { continue };
                let tip = tip.split(" (").next().unwrap_or(tip);
                // The tips of clap are about the command that it has parsed so far.
                if tip.contains("similar") || tip.contains("as a value") || tip.contains("exists") {
                    continue;
                }
                for advised in tip.split([' ', ',', '`']).filter(|word| word.starts_with("--") && word.len() > 2) {
                    assert!(flags(&command).contains(advised), "{line}: {error}");
                }
            }
        }
    }
}

#[test]
fn the_text_format_keeps_the_released_variants() {
    assert!(matches!(parse("backup b -o text"), Ok(Invocation::Backup { .. })));
    assert!(matches!(parse("ready -o text"), Ok(Invocation::Ready { .. })));
    assert!(matches!(parse("inspect d -o text"), Ok(Invocation::Inspect { .. })));
}

#[test]
fn a_restore_in_a_dialect_takes_every_spelling_of_the_format() {
    for flag in ["-o json", "-ojson", "-o=json", "--output json", "-output json", "--output=json"] {
        let parsed = parse(&format!("restore b {flag} --dialect hraftd --every-member dir"));
        let Ok(Invocation::Restore { config, .. }) = parsed else { panic!("{flag}: {parsed:?}") };
        assert!(config.restore.every_member && config.restore.output.format == super::OutputFormat::Json, "{flag}");
    }
}
