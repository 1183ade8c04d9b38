//! Parses the command line as Go's `flag` package does, and reads the `ETCD_…` variables.

use std::ffi::{OsStr, OsString};

use clap::Command;

use super::flags::EtcdFlag;
use super::help;
use super::values::{FlagValues, HELP};
use crate::config::flags::environment::is_service_link;
use crate::config::{ConfigError, ConfigResult};

/// As in etcd, unknown variables are not an error: images and charts set many with this prefix.
pub(super) fn read_env(flags: &mut FlagValues, vars: impl Iterator<Item = (OsString, OsString)>) -> ConfigResult<()> {
    for (name, value) in vars.filter(|(_, value)| !value.is_empty()) {
        let name = name.to_string_lossy().into_owned();
        let Some(rest) = name.strip_prefix("ETCD_") else { continue };
        match EtcdFlag::named(&rest.to_ascii_lowercase().replace('_', "-")) {
            Some(flag) => flags.set(flag, name.clone(), text(&name, &value)?),
            None if is_service_link(rest) => {}
            None => flags.ignore(name, "etcd has no such variable: is it misspelt?"),
        }
    }
    Ok(())
}

/// Returns the arguments that are Quorate's native flags, which `own` defines.
pub(super) fn read_flags(flags: &mut FlagValues, args: &[OsString], own: &Command) -> ConfigResult<Vec<String>> {
    let words: Vec<_> = args.iter().map(|arg| text("the argument", arg)).collect::<Result<_, _>>()?;
    if let Some(proxy @ (&"gateway" | &"grpc-proxy")) = words.first() {
        return Err(ConfigError::Usage(format!("Quorate has no {proxy}; let clients connect to the nodes")));
    }
    let words = words.strip_suffix(&["--"]).unwrap_or(&words);
    let mut words = words.iter().copied().peekable();
    let mut native_args = Vec::new();
    while let Some(word) = words.next() {
        let Some(word) = word.strip_prefix("--").or_else(|| word.strip_prefix('-')) else {
            let hint = if matches!(word, "true" | "false") { " without = before it" } else { "" };
            flags.unknown.push(format!("{word:?}{hint}"));
            continue;
        };
        let (name, joined) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
        let source = format!("--{}", name.escape_debug());
        let missing = || ConfigError::Usage(format!("--{name} needs a value ({HELP})"));
        let mut value = || joined.or_else(|| words.next()).ok_or_else(missing);
        let native = own.get_arguments().find(|arg| arg.get_long() == Some(name));
        let is_native_switch = native.is_some_and(|arg| !arg.get_action().takes_values());
        match (name, EtcdFlag::named(name)) {
            ("h" | "help", _) => return Err(ConfigError::Information(help::usage(own))),
            ("version", _) => return Err(ConfigError::Information(help::version())),
            (_, Some(flag)) if flag.is_switch() => flags.set(flag, source, joined.unwrap_or("true")),
            (_, Some(flag)) => flags.set(flag, source, value()?),
            _ if joined.is_none() && is_native_switch => native_args.push(source),
            _ if native.is_some() => native_args.push(format!("{source}={}", value()?)),
            _ => {
                flags.unknown.push(source);
                words.next_if(|next| joined.is_none() && !next.starts_with('-'));
            }
        }
    }
    Ok(native_args)
}

fn text<'a>(what: &str, value: &'a OsStr) -> ConfigResult<&'a str> {
    value.to_str().ok_or_else(|| ConfigError::Usage(format!("{what} {value:?}: write it in UTF-8")))
}
