//! The etcd dialect: etcd's flags, variables and configuration file. It needs no routes: the normal API has etcd's.
//!
//! clap does not parse these flags: it stops at the first unknown one, and a migration should see all errors at once.

mod argv;
mod clients;
mod file;
mod flags;
mod help;
mod member;
mod store;
#[cfg(test)]
mod tests;
mod tls;
mod values;
mod yaml;

use std::ffi::OsString;

use clap::{Args, Command, ValueEnum};
use quorate_core::config::Timing;

use self::values::FlagValues;
use crate::config::flags::node::{CommonArgs, invalid_flag};
use crate::config::flags::{go, parser};
use crate::config::{ConfigResult, LogFormat, LogLevel, LogOutput, ServerConfig};

/// Builds the configuration from the arguments, without the binary's name, and the environment.
pub(crate) fn config(args: &[OsString], env: impl Iterator<Item = (OsString, OsString)>) -> ConfigResult<ServerConfig> {
    let mut flags = FlagValues::default();
    let own = native_flags();
    argv::read_env(&mut flags, env)?;
    let native_args = argv::read_flags(&mut flags, args, &own)?;
    if let Some(path) = flags.get("config-file").map(str::to_owned) {
        let source = flags.source("config-file");
        flags.discard_for_config_file();
        file::read(&mut flags, &path).map_err(|why| invalid_flag(&source, &path, &why))?;
    }
    member::discard_discovery(&mut flags);
    flags.check()?;
    let mut common: CommonArgs = parser::parse(own, native_args, None)?;
    let settings = member::settings(&mut flags)?;
    tls::discard_unused(&mut flags, &common.security);
    let is_self_signed = tls::set_files(&flags, &settings.storage, &mut common.security)?;
    let mut config = common.base_config(settings)?;
    if let Some(token) = member::token(&flags, config.initial_cluster_state) {
        token.clone_into(&mut config.initial_cluster_token);
    }
    if flags.get("heartbeat-interval").or(flags.get("election-timeout")).is_some() {
        config.timing = timing(&flags)?;
    }
    config.migration.wal_dir = flags.get("wal-dir").map(Into::into);
    clients::set_listeners(&flags, &mut config)?;
    tls::set_clients(&mut flags, &mut config, is_self_signed)?;
    tls::set_peers(&mut flags, &mut config)?;
    set_log(&flags, &mut config)?;
    config.options = store::options(&mut flags)?;
    config.ignored = flags.into_ignored();
    Ok(config)
}

/// The flags that every node has, with etcd's default timing.
pub(super) fn native_flags() -> Command {
    CommonArgs::augment_args(Command::new("quorate --dialect etcd").no_binary_name(true).args_override_self(true))
        // The image sets this variable to every interface, which must not expose a store whose URLs are on loopback.
        .mut_arg("api_addr", |arg| arg.env(None::<&'static str>))
        .mut_arg("heartbeat_ms", |arg| arg.default_value("100"))
        .mut_arg("election_timeout_min_ms", |arg| arg.default_value("1000"))
        .mut_arg("election_timeout_max_ms", |arg| arg.default_value("2000"))
}

/// etcd randomizes its election timeout between the flag's value and twice that value.
fn timing(flags: &FlagValues) -> ConfigResult<Timing> {
    let ms = |name| flags.parsed(name, go::integer::<u32>).map(u64::from);
    let heartbeat = ms("heartbeat-interval")?;
    let election = ms("election-timeout")?;
    Timing::new(heartbeat, election, 2 * election)
        .map_err(|error| flags.invalid("election-timeout", &format!("{error}; change it or --heartbeat-interval")))
}

fn set_log(flags: &FlagValues, config: &mut ServerConfig) -> ConfigResult<()> {
    config.log_level = match flags.get("log-level").map(str::to_ascii_lowercase).as_deref() {
        _ if flags.parsed("debug", go::boolean)? => LogLevel::Debug,
        None => config.log_level,
        Some("dpanic" | "panic" | "fatal") => LogLevel::Error,
        Some(level) => LogLevel::from_str(level, true)
            .map_err(|_| flags.invalid("log-level", "write debug, info, warn, error, panic or fatal"))?,
    };
    config.log_format = match flags.get("log-format") {
        None => config.log_format,
        Some("json") => LogFormat::Json,
        Some("console" | "text") => LogFormat::Text,
        Some(_) => return Err(flags.invalid("log-format", "write json or console")),
    };
    // In etcd, 0 selects the default.
    if flags.get("warning-unary-request-duration").is_some()
        && let after = flags.parsed("warning-unary-request-duration", go::duration)?
        && !after.is_zero()
    {
        config.slow_threshold = after;
    }
    let outputs = flags.list("log-outputs").map(|output| match output {
        // systemd connects stderr to the journal.
        "default" | "stderr" | "systemd/journal" => LogOutput::Stderr,
        "stdout" => LogOutput::Stdout,
        path => LogOutput::File(path.strip_prefix("file://").unwrap_or(path).into()),
    });
    config.log_outputs = outputs.collect();
    if config.log_outputs.is_empty() {
        return Err(flags.invalid("log-outputs", "write stderr, stdout or the path of a file"));
    }
    Ok(())
}
