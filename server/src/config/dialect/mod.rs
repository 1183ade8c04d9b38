//! Dialects: the flags of other systems, translated to a [`ServerConfig`]. Their routes are in `api/rest/dialect`.

mod etcd;
mod hraftd;
mod raftexample;
mod raftstarter;
#[cfg(test)]
mod tests;

use std::env;
use std::ffi::OsString;
use std::path::{Component, Path, PathBuf};

use clap::{Command, CommandFactory, Parser, ValueEnum};
use quorate::Storage;

use super::flags::node::DialectName;
use super::flags::parser::{self, normalize_flag};
use crate::config::{ConfigResult, IgnoredSetting, ServerConfig};

/// The dialect of `--dialect`. For a node, falls back to `QUORATE_DIALECT`, then to `etcd` if the binary has that name.
/// `None` also for an unknown name.
pub(crate) fn detect(args: &[OsString], is_subcommand: bool) -> Option<DialectName> {
    let words: Vec<_> = args.iter().map(|arg| normalize_flag(arg.clone()).to_string_lossy().into_owned()).collect();
    let flag = words.windows(2).rev().find_map(|pair| match pair[0].as_str() {
        "--dialect" => Some(pair[1].clone()),
        _ => pair[1].strip_prefix("--dialect=").map(str::to_owned),
    });
    let variable = env::var("QUORATE_DIALECT").ok().filter(|name| !name.is_empty());
    let program = args.first().filter(|program| Path::new(program).ends_with("etcd")).map(|_| "etcd".to_owned());
    DialectName::from_str(&flag.or(variable.or(program).filter(|_| !is_subcommand))?, false).ok()
}

/// Builds the configuration from a command line in a dialect.
pub(crate) fn config(dialect: DialectName, args: &[OsString]) -> ConfigResult<ServerConfig> {
    let mut config = match dialect {
        DialectName::Etcd => etcd::config(args.get(1..).unwrap_or_default(), env::vars_os()),
        DialectName::Raftstarter => parse::<raftstarter::Args>(args)?.config(),
        DialectName::Raftexample => parse::<raftexample::Args>(args)?.config(),
        DialectName::Hraftd => parse::<hraftd::Args>(args)?.config(),
    }?;
    config.ignored.extend(ignored_env_vars(&config));
    Ok(config)
}

/// The flags that clap parses in a dialect.
pub(crate) fn flags(dialect: DialectName) -> Command {
    match dialect {
        DialectName::Etcd => etcd::native_flags(),
        DialectName::Raftstarter => raftstarter::Args::command(),
        DialectName::Raftexample => raftexample::Args::command(),
        DialectName::Hraftd => hraftd::Args::command(),
    }
}

/// As in Go, the last value of a flag wins.
fn parse<A: Parser>(args: &[OsString]) -> ConfigResult<A> {
    let command = A::command().args_override_self(true);
    let usage = command.get_name().to_owned();
    parser::parse(command.bin_name(usage), args.iter().cloned().map(normalize_flag), None)
}

/// Moves a relative data directory below `QUORATE_DATA_DIR`, which is the image's volume, unless the working directory
/// already has it. A container's working directory is lost with the container.
fn resolve_data_dir(dir: PathBuf) -> PathBuf {
    let first = dir.components().find(|part| *part != Component::CurDir);
    let is_absent = matches!(first, Some(Component::Normal(first)) if Path::new(first).symlink_metadata().is_err());
    match data_dir_from_env() {
        Some(volume) if is_absent => volume.join(dir),
        _ => dir,
    }
}

fn data_dir_from_env() -> Option<PathBuf> {
    env::var_os("QUORATE_DATA_DIR").filter(|dir| !dir.is_empty()).map(PathBuf::from)
}

/// The variables that are set but apply only to a node without a dialect.
fn ignored_env_vars(config: &ServerConfig) -> Vec<IgnoredSetting> {
    let settings = config.flag_names();
    let own = "its own settings (see --help)";
    let variables = [
        ("QUORATE_NAME", settings.name),
        ("QUORATE_PEER_URL", settings.peers),
        ("QUORATE_ADVERTISE_PEER_URL", settings.advertised),
        ("QUORATE_INITIAL_CLUSTER", own),
        ("QUORATE_INITIAL_CLUSTER_STATE", own),
        ("QUORATE_JOIN", own),
        ("QUORATE_FORCE_NEW_CLUSTER", own),
        ("QUORATE_STORE", own),
    ];
    let api = config.etcd.as_ref().map(|_| ("QUORATE_API_ADDR", settings.clients));
    let is_below =
        matches!((&config.storage, data_dir_from_env()), (Storage::Dir(dir), Some(own)) if dir.starts_with(&own));
    let all = variables.into_iter().chain((!is_below).then_some(("QUORATE_DATA_DIR", settings.data))).chain(api);
    let set = all.filter(|(name, _)| env::var_os(name).is_some_and(|value| !value.is_empty()));
    set.map(|(name, instead)| IgnoredSetting::new(name, format!("this dialect uses {instead}"))).collect()
}
