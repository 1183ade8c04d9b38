//! Runs clap on a command line, and condenses its errors to one line.

use std::ffi::OsString;

use clap::error::{ContextKind, ErrorKind};
use clap::{Command, FromArgMatches};

use super::environment;
use crate::config::{ConfigError, ConfigResult};

/// Parses the flags of `command`. `subcommand` is the subcommand that `args` name.
pub(crate) fn parse<A: FromArgMatches>(
    command: Command,
    args: impl IntoIterator<Item = impl Into<OsString> + Clone>,
    subcommand: Option<&str>,
) -> ConfigResult<A> {
    let args: Vec<OsString> = args.into_iter().map(Into::into).collect();
    let mut command = environment::apply(command, subcommand)?;
    let parsed = command.try_get_matches_from_mut(&args).and_then(|matches| A::from_arg_matches(&matches));
    parsed.map_err(|error| {
        let words: Vec<_> = args.iter().skip(1).filter_map(|word| word.to_str()).take_while(|it| *it != "--").collect();
        let parsing = NamedCommand::find(&command, words.iter().copied(), false);
        let meant = NamedCommand::find(&command, words.iter().copied(), true);
        to_config_error(&error, &parsing.path, tip(&error, &parsing, &meant))
    })
}

/// A command or a subcommand, and the words that name it.
struct NamedCommand<'a> {
    command: &'a Command,
    path: String,
}

impl<'a> NamedCommand<'a> {
    /// Follows the subcommands in `words`. With `skips`, other words may precede them.
    fn find<'w>(command: &'a Command, words: impl Iterator<Item = &'w str>, skips: bool) -> Self {
        let mut found = Self { command, path: command.get_name().to_owned() };
        for word in words {
            match found.command.find_subcommand(word).filter(|_| word != "help") {
                Some(command) => found = Self { command, path: format!("{} {}", found.path, command.get_name()) },
                None if skips => {}
                None => break,
            }
        }
        found
    }

    fn accepts(&self, flag: &str) -> bool {
        self.command.get_arguments().any(|arg| match flag.strip_prefix("--") {
            Some(long) => arg.get_long() == Some(long) || arg.get_all_aliases().unwrap_or_default().contains(&long),
            None => arg.get_short().is_some_and(|short| flag == format!("-{short}")),
        })
    }
}

/// Turns `-name` and `-name=x` into `--name` and `--name=x`. This applies to any argument that starts with one dash and
/// a letter and is longer than a short flag, so that an error shows the whole flag.
pub(crate) fn normalize_flag(arg: OsString) -> OsString {
    match arg.to_str().and_then(|text| text.strip_prefix('-')) {
        Some(text) if text.len() > 1 && text.starts_with(|c: char| c.is_ascii_alphabetic()) => {
            format!("--{text}").into()
        }
        _ => arg,
    }
}

/// Applies [`normalize_flag`] to all arguments before `--`, except `-o` with an attached value.
pub(crate) fn normalize_flags(args: &[OsString]) -> Vec<OsString> {
    let (own, rest) = args.split_at(args.iter().position(|word| word == "--").unwrap_or(args.len()));
    let is_format = |word: &str| ["text", "json", "raw"].contains(&word.trim_start_matches('='));
    let is_short = |word: &OsString| word.to_str().and_then(|word| word.strip_prefix("-o")).is_some_and(is_format);
    let own = own.iter().cloned().map(|word| if is_short(&word) { word } else { normalize_flag(word) });
    own.chain(rest.iter().cloned()).collect()
}

/// A tip for a common mistake, where clap would suggest a lookalike. `meant` differs from `parsing` if flags
/// precede a subcommand. A tip names only flags that the command accepts.
fn tip(error: &clap::Error, parsing: &NamedCommand<'_>, meant: &NamedCommand<'_>) -> Option<String> {
    let word = match error.kind() {
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg)?.to_string(),
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand)?.to_string(),
        _ => return None,
    };
    let tip = match (parsing.path.as_str(), word.as_str()) {
        ("quorate", "set") => "`quorate put` writes a key",
        ("quorate", "health") => "`quorate status` shows the cluster's health",
        ("quorate", "version") => "use `quorate --version`",
        ("quorate get", "--prefix") => "`quorate list PREFIX` prints all keys with a prefix",
        ("quorate lock", word) if !word.starts_with('-') => "put -- before the command: `quorate lock NAME -- COMMAND`",
        (_, "--password") => {
            let files = ["--new-password-file", "--password-file", "--root-password-file"];
            &format!("others can read a command line: use {}", files.into_iter().find(|flag| meant.accepts(flag))?)
        }
        (path, flag) if path != meant.path && meant.accepts(flag) => {
            &format!("flags follow the command: `{} {flag} ...`", meant.path)
        }
        _ => return None,
    };
    Some(tip.to_owned())
}

/// clap's error message on one line, without the usage. A `tip` replaces those of clap.
fn to_config_error(error: &clap::Error, program: &str, tip: Option<String>) -> ConfigError {
    let text = error.to_string();
    if !error.use_stderr() {
        return ConfigError::Information(text);
    }
    if text.to_ascii_uppercase().contains("AGE-SECRET-KEY-") {
        // The error would copy the key into a log.
        return ConfigError::Usage("an argument is a secret key; give the name of its file with --identity".to_owned());
    }
    let lines = text.lines().map(str::trim).take_while(|line| !line.starts_with("Usage:"));
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with("For more information"));
    let tip = tip.map(|tip| format!("tip: {tip}"));
    let lines: Vec<_> = lines.filter(|line| tip.is_none() || !line.starts_with("tip:")).chain(tip.as_deref()).collect();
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

/// etcd flags that users try and their native equivalents, where clap would suggest a lookalike.
const ETCD_FLAGS: [(&str, &str); 4] = [
    ("--listen-client-urls", "--api-addr"),
    ("--advertise-client-urls", "--advertise-client-url"),
    ("--listen-peer-urls", "--peer-url"),
    ("--initial-advertise-peer-urls", "--advertise-peer-url"),
];
