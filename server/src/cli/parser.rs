//! Lets clap read a command line, and makes one line of its errors.

use std::ffi::OsString;

use clap::error::ContextKind;
use clap::{Command, FromArgMatches};

use super::environment;
use crate::config::ConfigError;

/// The flags of `command`, or one line that says what is wrong with them. `task` is the subcommand that `args` name.
pub(super) fn parse<A: FromArgMatches>(
    command: Command,
    args: impl IntoIterator<Item = impl Into<OsString> + Clone>,
    task: Option<&str>,
) -> Result<A, ConfigError> {
    let program = task.map_or_else(|| command.get_name().to_owned(), |task| format!("{} {task}", command.get_name()));
    let matches = environment::heed(command, task)?.try_get_matches_from(args);
    matches.and_then(|matches| A::from_arg_matches(&matches)).map_err(|error| one_line(&error, &program))
}

/// `-name` and `-name=x` become `--name` and `--name=x`. So does everything else that begins with one dash and a letter
/// and is longer than a short flag, so that an error shows the whole name of the flag.
pub(super) fn two_dashes(arg: OsString) -> OsString {
    match arg.to_str().and_then(|text| text.strip_prefix('-')) {
        Some(text) if text.len() > 1 && text.starts_with(|c: char| c.is_ascii_alphabetic()) => {
            format!("--{text}").into()
        }
        _ => arg,
    }
}

/// [`two_dashes`] for all words before `--`, but not for the one short flag that has a value.
pub(super) fn with_two_dashes(args: &[OsString]) -> Vec<OsString> {
    let (own, rest) = args.split_at(args.iter().position(|word| word == "--").unwrap_or(args.len()));
    let is_format = |word: &str| ["text", "json", "raw"].contains(&word.trim_start_matches('='));
    let is_short = |word: &OsString| word.to_str().and_then(|word| word.strip_prefix("-o")).is_some_and(is_format);
    let own = own.iter().cloned().map(|word| if is_short(&word) { word } else { two_dashes(word) });
    own.chain(rest.iter().cloned()).collect()
}

/// clap's error message on one line, without the usage.
fn one_line(error: &clap::Error, program: &str) -> ConfigError {
    let text = error.to_string();
    if !error.use_stderr() {
        return ConfigError::Information(text);
    }
    let lines = text.lines().map(str::trim).take_while(|line| !line.starts_with("Usage:"));
    let lines: Vec<_> = lines.filter(|line| !line.is_empty() && !line.starts_with("For more information")).collect();
    let line = lines.join("; ").replace(":; ", ": ");
    let line = line.strip_prefix("error: ").unwrap_or(&line);
    let unknown = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    let help = match ETCD_FLAGS.iter().find(|(theirs, _)| *theirs == unknown) {
        Some((_, ours)) if ["quorate", "quorate restore"].contains(&program) => {
            format!("etcd's {unknown} is {ours} here; or add --dialect etcd")
        }
        _ => format!("{program} --help lists every flag"),
    };
    ConfigError::Usage(format!("{line} ({help})"))
}

/// Flags that people who know etcd try, and that are merely spelt like others of ours.
const ETCD_FLAGS: [(&str, &str); 4] = [
    ("--listen-client-urls", "--api-addr"),
    ("--advertise-client-urls", "--advertise-client-url"),
    ("--listen-peer-urls", "--peer-url"),
    ("--initial-advertise-peer-urls", "--advertise-peer-url"),
];
