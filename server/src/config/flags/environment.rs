//! The environment variables for flags: `--data-dir` is `QUORATE_DATA_DIR`.
//!
//! An empty variable counts as unset, because Compose files and unit files leave such variables. A misspelt variable is
//! an error, because the node could start without its data or its protection. Other unknown ones are only logged:
//! scripts and newer releases use the prefix too.

use std::ffi::OsStr;

use clap::{Arg, Command};
use quorate_store::inside::util::comma_list::LIST_SUFFIX;

use crate::config::{ConfigError, ConfigResult};

const PREFIX: &str = "QUORATE_";

/// Removes the empty variables from `command`. With a `subcommand`, also removes the variables of a node.
///
/// # Errors
/// A variable in use has surrounding quotes or whitespace, which would become part of a path or a name.
pub(crate) fn apply(command: Command, subcommand: Option<&str>) -> ConfigResult<Command> {
    let read = subcommand.map_or(Some(&command), |subcommand| command.find_subcommand(subcommand));
    for arg in read.into_iter().flat_map(Command::get_arguments) {
        let Some((name, value)) = variable(arg) else { continue };
        let is_list = arg.get_value_names().is_some_and(|names| names.iter().any(|name| name.ends_with(LIST_SUFFIX)));
        check(&name, if is_list { value.trim() } else { &value }, arg.is_hide_env_values_set())?;
    }
    let command = if subcommand.is_some() { command.mut_args(|arg| arg.env(None::<&'static str>)) } else { command };
    Ok(without_empty(command))
}

fn without_empty(command: Command) -> Command {
    let is_empty = |arg: &Arg| variable(arg).is_some_and(|(_, value)| value.is_empty());
    let command = command.mut_args(|arg| if is_empty(&arg) { arg.env(None::<&'static str>) } else { arg });
    let sub: Vec<_> = command.get_subcommands().map(|sub| sub.get_name().to_owned()).collect();
    sub.into_iter().fold(command, |command, name| command.mut_subcommand(name, without_empty))
}

/// The variable of a flag, and its value if it is set.
fn variable(arg: &Arg) -> Option<(String, String)> {
    let name = arg.get_env()?.to_string_lossy().into_owned();
    let value = std::env::var_os(&name)?.to_string_lossy().into_owned();
    Some((name, value))
}

/// A hidden value may be a secret that was given by mistake.
fn check(name: &str, value: &str, is_hidden: bool) -> ConfigResult<()> {
    let is_quoted = |quote| value.len() > 1 && value.starts_with(quote) && value.ends_with(quote);
    let around = match value {
        _ if is_quoted('"') || is_quoted('\'') => "quotes",
        _ if value.trim() != value => "blanks or line ends",
        _ => return Ok(()),
    };
    let shown = if is_hidden { String::new() } else { format!(" {value:?}") };
    let text = format!("{name}{shown}: there are {around} around the value, which would be part of it; remove them");
    Err(ConfigError::Usage(text))
}

/// Adds the variable's name to an error about a flag whose value came from the environment.
pub(crate) fn annotate_error(command: &Command, error: ConfigError, args: &[String]) -> ConfigError {
    let ConfigError::Usage(line) = &error else { return error };
    let words = line.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
    let Some(flag) = words.filter_map(|word| word.strip_prefix("--")).find(|flag| !flag.is_empty()) else {
        return error;
    };
    let source = command.get_arguments().find(|arg| arg.get_long() == Some(flag)).and_then(variable);
    match source.filter(|(_, value)| !value.is_empty() && !is_written(flag, args)) {
        Some((name, _)) => ConfigError::Usage(format!("{line} (--{flag} is set by the variable {name})")),
        None => error,
    }
}

/// The unknown variables with our prefix in `set`, each with the closest known variable.
pub(crate) fn unknown(set: impl IntoIterator<Item = String>, known: &[String]) -> Vec<(String, String)> {
    // `quorate lock` and `quorate watch` set these for their commands.
    let is_exported = |name: &str| name.starts_with("QUORATE_LOCK_") || name.starts_with("QUORATE_EVENT_");
    let is_unknown = |name: &String| {
        let has_prefix = name.strip_prefix(PREFIX).is_some_and(|rest| !is_service_link(rest));
        has_prefix && !is_exported(name) && !known.contains(name)
    };
    let nearest =
        |name: &String| known.iter().min_by_key(|known| edit_distance(name, known)).cloned().unwrap_or_default();
    set.into_iter().filter(is_unknown).map(|name| (name.clone(), nearest(&name))).collect()
}

/// Rejects a variable in `set` that resembles one of the node's flags in `command`, but is not `known`.
pub(crate) fn check_spelling(command: &Command, set: &[String], known: &[String], args: &[String]) -> ConfigResult<()> {
    for (name, _) in unknown(set.iter().cloned(), known) {
        for arg in command.get_arguments() {
            let Some(meant) = arg.get_env().and_then(OsStr::to_str) else { continue };
            let is_given =
                || arg.get_long().is_some_and(|flag| is_written(flag, args)) || set.iter().any(|it| it == meant);
            let advice = if meant.strip_suffix("_FILE") == Some(&name) {
                // A start script may write the file from this variable.
                if is_given() {
                    continue;
                }
                "name a file in"
            } else if is_typo(&name, meant) {
                "write"
            } else {
                continue;
            };
            return Err(ConfigError::Usage(format!("the variable {name} is unknown; {advice} {meant}, or unset it")));
        }
    }
    Ok(())
}

/// Whether an unknown name is at most two edits away from a known one. Short names resemble too many other words.
fn is_typo(name: &str, known: &str) -> bool {
    // Scripts number their own variables, as in `QUORATE_DATA_DIR_2`.
    let is_numbered = name.ends_with(|last: char| last.is_ascii_digit());
    let edits_max = ((known.len() - PREFIX.len()) / 4).min(2);
    !is_numbered && edit_distance(&name.to_ascii_uppercase(), known) <= edits_max
}

/// Whether the command line has this flag, which is named without its dashes.
fn is_written(flag: &str, args: &[String]) -> bool {
    args.iter().any(|arg| arg.strip_prefix("--").is_some_and(|arg| arg.split('=').next() == Some(flag)))
}

/// Every variable of a command and of its subcommands.
pub(crate) fn known_variables(command: &Command) -> Vec<String> {
    let own = command.get_arguments().filter_map(|arg| Some(arg.get_env()?.to_string_lossy().into_owned()));
    own.chain(command.get_subcommands().flat_map(known_variables)).collect()
}

/// Whether the variable is a Kubernetes or Docker service link. For a service named `quorate` or `quorate-…`, each
/// container gets variables such as `QUORATE_SERVICE_HOST`, `QUORATE_PORT` and `QUORATE_PORT_8080_TCP_ADDR`.
pub(crate) fn is_service_link(rest: &str) -> bool {
    let rest = format!("_{rest}");
    let is_port = |after: &str| after.is_empty() || after.starts_with('_');
    rest.ends_with("_SERVICE_HOST") || rest.contains("_SERVICE_PORT") || rest.split("_PORT").skip(1).any(is_port)
}

/// The Levenshtein distance.
fn edit_distance(a: &str, b: &str) -> usize {
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.bytes().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, y) in b.bytes().enumerate() {
            let changed = diagonal + usize::from(x != y);
            diagonal = row[j + 1];
            row[j + 1] = changed.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_variables_are_found_and_service_links_are_not() {
        let known = ["QUORATE_DATA_DIR", "QUORATE_INITIAL_CLUSTER", "QUORATE_NAME"].map(str::to_owned);
        let found = |name: &str| unknown([name.to_owned()], &known).pop().map(|(_, nearest)| nearest);
        for (name, nearest) in [
            ("QUORATE_DATADIR", Some("QUORATE_DATA_DIR")),
            ("QUORATE_INITIAL_CLUSTERS", Some("QUORATE_INITIAL_CLUSTER")),
            ("QUORATE_NAME", None),
            ("PATH", None),
            ("QUORATE_PORT", None),
            ("QUORATE_SERVICE_HOST", None),
            ("QUORATE_SERVICE_PORT_API", None),
            ("QUORATE_PORT_8080_TCP_ADDR", None),
            ("QUORATE_PEERS_PORT_2380_TCP", None),
        ] {
            assert_eq!(found(name).as_deref(), nearest, "{name}");
        }
    }

    #[test]
    fn only_a_name_that_resembles_a_flag_of_the_node_is_rejected() {
        let flag = |long: &'static str, name: &'static str| Arg::new(long).long(long).env(name);
        let command = Command::new("quorate")
            .arg(flag("name", "QUORATE_NAME"))
            .arg(flag("data-dir", "QUORATE_DATA_DIR"))
            .arg(flag("root-password-file", "QUORATE_ROOT_PASSWORD_FILE"));
        let known = known_variables(&command);
        let words = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_owned));
        for (set, args, is_accepted) in [
            ("QUORATE_DATADIR QUORATE_DATA_DIR", "", false),
            ("QUORATE_data_dir", "", false),
            ("QUORATE_ROOT_PASSWORD", "", false),
            ("QUORATE_ROOT_PASSWORD QUORATE_ROOT_PASSWORD_FILE", "", true),
            ("QUORATE_ROOT_PASSWORD", "--root-password-file=f", true),
            ("QUORATE_HOME QUORATE_IMAGE QUORATE_DATA_DIR_2 QUORATE_NAME1 QUORATE_PORT DATA_DIR", "", true),
        ] {
            assert_eq!(check_spelling(&command, &words(set), &known, &words(args)).is_ok(), is_accepted, "{set}");
        }
    }

    #[test]
    fn quoted_or_padded_values_are_rejected() {
        for value in ["\"/data\"", "'a'", "/data ", "a\n"] {
            assert!(check("QUORATE_DATA_DIR", value, false).is_err(), "{value:?}");
        }
        assert!(!check("QUORATE_IDENTITY", "secret\n", true).unwrap_err().to_string().contains("secret"));
        for value in ["", "/data", "a \"b\"", "\""] {
            assert_eq!(check("QUORATE_DATA_DIR", value, false), Ok(()), "{value:?}");
        }
    }

    #[test]
    fn edit_distance_is_levenshtein() {
        for (a, b, letters) in [("", "abc", 3), ("abc", "abc", 0), ("kitten", "sitting", 3), ("DATADIR", "DATA_DIR", 1)]
        {
            assert_eq!(edit_distance(a, b), letters, "{a} {b}");
        }
    }
}
