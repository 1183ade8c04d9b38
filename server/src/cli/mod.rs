//! The command line (CLI) of the binary. It starts a node, perhaps in a dialect, or runs a subcommand such as `backup`.
//!
//! A long flag may be written with one dash, as Go programs do: `-name n1` is `--name n1`.

pub(crate) mod commands;
pub(crate) mod common;
#[cfg(test)]
mod conventions;
pub(crate) mod run;

use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use clap::{CommandFactory, Parser, Subcommand};

use self::commands::archive::{ListArchive, RestoreArchive};
use self::commands::backup::{BackupFormat, BackupSource};
use self::commands::backup_rotation::BackupJob;
use self::commands::bench::Bench;
use self::commands::inspect::Inspect;
use self::commands::ready::Ready;
use self::commands::request::{AdminCmd, Request};
use self::common::{ApiFlag, OutputFlag, OutputFormat, PASSWORD_VARIABLE};
use crate::archive_flags::archive_url;
use crate::client::Endpoints;
use crate::config::flags::environment;
use crate::config::flags::node::{DialectName, NodeArgs};
use crate::config::flags::parser::{normalize_flag, normalize_flags, parse};
use crate::config::{ConfigError, RestoreOptions, ServerConfig, dialect};

/// The released variants of [`Invocation`] have no field for a format, so they stand only for this one.
const TEXT: OutputFlag = OutputFlag { format: OutputFormat::Text };

/// The subcommands.
#[derive(Debug, Subcommand)]
enum CliCommand {
    #[command(flatten)]
    Operation(AdminCmd),
    /// Write a backup of a running cluster to a new file, or list what an archive can restore
    #[command(override_usage = "quorate backup [OPTIONS] <FILE>\n       quorate backup list [--output <FORMAT>] <URL>")]
    #[command(after_help = "Examples:
  quorate backup monday.backup
  quorate backup - | zstd > monday.backup.zst
  quorate backup list s3://backups/prod")]
    Backup {
        /// The file to create; - is standard output
        file: PathBuf,
        /// After `list`: the archive that a cluster's --backup-to names
        // Not a subcommand, because `quorate backup list` has always written a file of that name.
        #[arg(conflicts_with_all = ["stale", "format", "keep"])]
        url: Option<String>,
        /// Back up one node's local state, for a cluster without a quorum; the newest writes may be missing
        #[arg(long)]
        stale: bool,
        /// The file format; etcdutl can restore that of etcd, too
        #[arg(long, default_value = "quorate")]
        format: BackupFormat,
        /// Treat FILE as a directory: write a timestamped backup there, then remove all but this cluster's newest N.
        /// A backup without keys replaces none that has keys
        #[arg(long, value_name = "N")]
        keep: Option<NonZeroUsize>,
        #[command(flatten)]
        output: OutputFlag,
        #[command(flatten)]
        api: ApiFlag,
    },
    /// Check whether a node is ready: prints one line and exits with 0 if so. For health checks without a shell
    Ready(Ready),
    /// Print the contents and the integrity of a data directory, without changing it
    Inspect(Inspect),
    /// Benchmark a running cluster
    #[command(after_help = "Examples:\n  quorate bench --clients 64 --reads 50\n  quorate bench --load put")]
    Bench(Bench),
    /// Create a node's data directory from a backup, an etcd snapshot or an archive, for a new cluster. Takes the same
    /// flags and variables as the node
    #[command(after_help = "Examples:
  quorate restore monday.backup --name n1 --data-dir /var/lib/quorate
  quorate restore s3://backups/prod --identity key.txt --to-time '2027-01-01 09:30:00Z' --name n1
  quorate restore s3://backups/prod --identity key.txt --to-revision 1200 --to-file monday.backup")]
    Restore {
        /// A file that `quorate backup`, `quorate import` or `etcdctl snapshot save` wrote; or the URL of an archive
        file: PathBuf,
        #[command(flatten)]
        options: RestoreOptions,
        #[command(flatten)]
        node: Box<NodeArgs>,
    },
}

/// Quorate is a replicated key-value store with etcd's API and a REST API. This binary is both the server and the
/// client.
///
/// With a command, it is the client. Without one, it runs a node: with no flags, a single node with its data in ./data
/// and its API at http://127.0.0.1:8080. An address is http://host:port, host:port or :port (every interface). Long
/// flags may be written with one dash.
#[derive(Debug, Parser)]
#[command(name = "quorate", version = crate::VERSION, max_term_width = 120, allow_negative_numbers = true)]
#[command(args_conflicts_with_subcommands = true)]
#[command(after_help = "Examples:
  quorate --data-dir /var/lib/quorate
  quorate put greeting hello
  quorate get greeting
  quorate help lock")]
struct Cli {
    #[command(subcommand)]
    subcommand: Option<CliCommand>,

    #[command(flatten)]
    node: NodeArgs,
}

/// A parsed command line.
#[derive(Clone, Debug)]
pub enum Invocation {
    /// Run a node.
    Serve(Box<ServerConfig>),
    /// `quorate inspect`: print what a data directory holds.
    Inspect {
        /// The directory.
        dir: PathBuf,
        /// Whether to print every record of the log.
        records: bool,
    },
    /// `quorate member …`, `quorate leader …`, `quorate import`: every command that has no variant of its own.
    Admin(Request),
    /// `quorate backup`: get a backup from a running cluster.
    Backup {
        /// The file to create, or `-` for standard output.
        file: PathBuf,
        /// The API addresses. The first that responds is used.
        api: Endpoints,
        /// Whether to back up that node's local state, which needs no quorum.
        stale: bool,
    },
    /// `quorate ready`: check whether a node is ready.
    Ready {
        /// The node's API address.
        api: Endpoints,
    },
    /// `quorate bench`: benchmark a running cluster.
    Bench(Bench),
    /// `quorate restore`: create the data directory of a node from a backup.
    Restore {
        /// The backup.
        file: PathBuf,
        /// The configuration of the node.
        config: Box<ServerConfig>,
    },
}

impl Invocation {
    /// Parses a command line, starting with the binary's name. A missing flag is read from its environment variable.
    ///
    /// # Errors
    /// See [`ConfigError`].
    pub fn parse(args: impl IntoIterator<Item = impl Into<OsString>>) -> Result<Self, ConfigError> {
        let args: Vec<OsString> = args.into_iter().map(Into::into).collect();
        let words: Vec<_> = args.iter().map(|arg| normalize_flag(arg.clone()).to_string_lossy().into_owned()).collect();
        let dialect = dialect_of(&args);
        let flags = || dialect.map_or_else(Cli::command, dialect::flags);
        let is_restore = subcommand_of(&args) == Some("restore");
        let invocation =
            Self::parse_args(args).map_err(|error| environment::annotate_error(&flags(), error, &words))?;
        if is_restore || matches!(invocation, Self::Serve(_)) {
            environment::check_spelling(&Cli::command(), &set_variables(), &known_variables(), &words)?;
        }
        Ok(invocation)
    }

    fn parse_args(args: Vec<OsString>) -> Result<Self, ConfigError> {
        let subcommand = subcommand_of(&args);
        if let Some(dialect) = dialect_of(&args) {
            return match (subcommand, args.get(2)) {
                (Some("restore"), Some(file)) if !file.as_encoded_bytes().starts_with(b"-") => {
                    let mut flags = [&args[..1], &args[3..]].concat();
                    let restore = RestoreOptions::take_from(&mut flags)?;
                    Self::restore(file.into(), ServerConfig { restore, ..dialect::config(dialect, &flags)? })
                }
                _ if asks_for_help(&args) => {
                    let help = [args[0].clone(), "--help".into()];
                    Ok(Self::Serve(Box::new(dialect::config(dialect, &help)?)))
                }
                (Some("restore"), _) => Err(restore_usage()),
                _ if restore_follows_dialect(&args) => Err(restore_usage()),
                _ => Ok(Self::Serve(Box::new(dialect::config(dialect, &args)?))),
            };
        }
        let cli: Cli = parse(Cli::command(), normalize_flags(&args), subcommand)?;
        let admin = Self::admin;
        Ok(match cli.subcommand {
            Some(CliCommand::Inspect(Inspect { dir, records, output: TEXT })) => Self::Inspect { dir, records },
            Some(CliCommand::Inspect(inspect)) => admin(AdminCmd::Inspect(inspect)),
            Some(CliCommand::Operation(operation)) => admin(operation),
            Some(CliCommand::Backup { file, url: Some(url), output, .. }) if file == Path::new("list") => {
                admin(AdminCmd::ListArchive(ListArchive { url, output: output.format }))
            }
            Some(CliCommand::Backup { file, url, .. }) if url.is_some() || archive_url(&file).is_some() => {
                let why = "write `quorate backup FILE` or `quorate backup list URL`; a node archives with --backup-to";
                return Err(ConfigError::Usage(why.to_owned()));
            }
            Some(CliCommand::Backup {
                file,
                stale,
                format: BackupFormat::Quorate,
                keep: None,
                output: TEXT,
                api,
                ..
            }) => Self::Backup { file, api: api.into(), stale },
            Some(CliCommand::Backup { file: path, stale, format, keep, output, api, .. }) => {
                let source = BackupSource { api: api.into(), stale, format };
                admin(AdminCmd::Backup(BackupJob { path, keep, source, output: output.format }))
            }
            Some(CliCommand::Ready(Ready { wait: None, output: TEXT, api })) => Self::Ready { api: api.into() },
            Some(CliCommand::Ready(ready)) => admin(AdminCmd::Ready(ready)),
            Some(CliCommand::Bench(bench)) => Self::Bench(bench),
            Some(CliCommand::Restore { file, options, node }) => {
                Self::restore(file, ServerConfig { restore: options, ..node.without_backup().config()? })?
            }
            None => Self::Serve(Box::new(cli.node.config()?)),
        })
    }

    fn admin(operation: AdminCmd) -> Self {
        Self::Admin(Request { operation: Box::new(operation), cli: Cli::command })
    }

    fn restore(file: PathBuf, config: ServerConfig) -> Result<Self, ConfigError> {
        let url = archive_url(&file).map(str::to_owned);
        config.restore.check(url.is_some())?;
        let config = Box::new(config);
        Ok(match url {
            Some(url) => Self::admin(AdminCmd::RestoreArchive(RestoreArchive { url, config })),
            None => Self::Restore { file, config },
        })
    }
}

impl ServerConfig {
    /// Parses a node's flags, starting with the binary's name. A missing flag is read from its environment variable.
    ///
    /// # Errors
    /// See [`ConfigError`].
    pub fn parse(args: impl IntoIterator<Item = impl Into<OsString>>) -> Result<Self, ConfigError> {
        match Invocation::parse(args)? {
            Invocation::Serve(config) => Ok(*config),
            _ => Err(ConfigError::Usage("this command line does not start a node".to_owned())),
        }
    }
}

/// Whether the line is `quorate help`, or `quorate restore` with a request for help in place of the file.
fn asks_for_help(args: &[OsString]) -> bool {
    match args.get(1).and_then(|word| word.to_str()) {
        Some("restore") => args.iter().any(|word| word == "--help" || word == "-h"),
        first => first == Some("help"),
    }
}

fn restore_follows_dialect(args: &[OsString]) -> bool {
    let next = match args.get(1).and_then(|word| word.to_str()) {
        Some("--dialect") => args.get(3),
        Some(word) if word.starts_with("--dialect=") => args.get(2),
        _ => None,
    };
    next.is_some_and(|word| word == "restore")
}

fn restore_usage() -> ConfigError {
    ConfigError::Usage("write the command and the file first: quorate restore FILE --dialect …".to_owned())
}

/// The subcommand, if any. A node's variables do not apply to a subcommand.
fn subcommand_of(args: &[OsString]) -> Option<&str> {
    args.get(1).and_then(|word| word.to_str()).filter(|word| CliCommand::has_subcommand(word))
}

/// Only a node, `restore` and `help` have a dialect. Ignores the arguments after `--`.
fn dialect_of(args: &[OsString]) -> Option<DialectName> {
    let is_subcommand = match subcommand_of(args) {
        Some("restore") => true,
        Some(_) => return None,
        None => args.get(1).is_some_and(|word| word == "help"),
    };
    let own = args.iter().position(|word| is_subcommand && word == "--").map_or(args, |end| &args[..end]);
    dialect::detect(own, is_subcommand)
}

/// Logs a warning for every environment variable that begins with `QUORATE_` and is unknown.
pub fn warn_of_unknown_variables() {
    for (name, nearest) in environment::unknown(set_variables(), &known_variables()) {
        tracing::warn!(name, nearest, "this environment variable is unknown and has no effect: is it misspelt?");
    }
}

/// The names of the environment variables that are not empty.
fn set_variables() -> Vec<String> {
    let set = std::env::vars_os().filter(|(_, value)| !value.is_empty());
    set.map(|(name, _)| name.to_string_lossy().into_owned()).collect()
}

fn known_variables() -> Vec<String> {
    [environment::known_variables(&Cli::command()), vec![PASSWORD_VARIABLE.to_owned()]].concat()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_restore_takes_the_flags_of_a_dialect() {
        let words = "quorate restore f --dialect etcd --data-dir=/d --advertise-client-urls http://127.0.0.1:2379";
        let Ok(Invocation::Restore { file, config }) = Invocation::parse(words.split(' ')) else {
            panic!("no restore")
        };
        assert_eq!(file, PathBuf::from("f"));
        assert_matches!(&config.storage, quorate::Storage::Dir(dir) if dir.as_os_str() == "/d");
        for words in ["quorate restore --dialect etcd f", "quorate --dialect etcd restore f"] {
            let rejected = Invocation::parse(words.split(' '));
            assert_matches!(rejected, Err(ConfigError::Usage(line)) if line.contains("file first"), "{words}");
        }
    }

    #[test]
    fn every_flag_has_an_environment_variable() {
        for flag in Cli::command().get_arguments() {
            let Some(long) = flag.get_long().filter(|long| !["help", "version"].contains(long)) else { continue };
            let variable = format!("QUORATE_{}", long.replace('-', "_").to_uppercase());
            assert_eq!(flag.get_env().and_then(|env| env.to_str()), Some(variable.as_str()));
        }
    }

    /// The words of an example, up to the first shell operator.
    fn split_example(example: &str) -> Vec<String> {
        let mut words = vec![String::new()];
        let mut quote = None;
        for c in example.chars() {
            match (quote, c) {
                (None, '<' | '>' | '|' | '&' | ')') => break,
                (None, '"' | '\'') => quote = Some(c),
                (None, ' ') => words.push(String::new()),
                _ if quote == Some(c) => quote = None,
                _ => words.last_mut().expect("there is one").push(c),
            }
        }
        let set = |word: String| word.replace("$lease", "1f").replace("$QUORATE_LOCK_FENCE", "a/1f@7");
        words.into_iter().filter(|word| !word.is_empty()).map(set).collect()
    }

    #[test]
    fn every_command_has_examples_that_parse() {
        let mut commands = vec![Cli::command()];
        while let Some(command) = commands.pop() {
            let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            let examples = help.split("\n\n").find(|part| part.starts_with("Examples:\n"));
            let examples = examples.unwrap_or_else(|| panic!("{} has no examples", command.get_name()));
            for example in examples.lines().filter_map(|line| Some(&line[line.find("quorate ")?..])) {
                assert!(!matches!(Invocation::parse(split_example(example)), Err(ConfigError::Usage(_))), "{example}");
            }
            commands.extend(command.get_subcommands().filter(|below| !below.is_hide_set()).cloned());
        }
    }

    #[test]
    fn arguments_after_double_dash_are_unchanged() {
        let parsed = Invocation::parse("quorate lock a -ojson -ttl 5 -- ls -la --dialect etcd".split(' '));
        let Ok(Invocation::Admin(request)) = parsed else { panic!("{parsed:?}") };
        assert!(format!("{request:?}").contains(r#"["ls", "-la", "--dialect", "etcd"]"#), "{request:?}");
        // Library users spawn the future.
        let _: Box<dyn Send> = Box::new(request.run());
    }

    #[test]
    fn invalid_subcommands_give_one_line_errors() {
        for (args, part) in [
            ("member", "subcommand"),
            ("member drop", "drop"),
            ("member add n4", "PEER_ADDR"),
            ("member add n4 n4", "port"),
            ("member remove", "<MEMBER>"),
            ("backup", "<FILE>"),
            ("backup dir --keep 0", "--keep"),
            ("backup a b", "quorate backup list URL"),
            ("backup s3://a/b", "--backup-to"),
            ("--backup-to s3://a/b", "age-keygen"),
            ("--backup-unencrypted", "--backup-to"),
            ("--backup-to s3://a/b --backup-unencrypted --backup-retention 7", "7d"),
            ("--backup-to s3://a/b --backup-unencrypted --backup-interval 0", "100ms"),
            ("restore b --to-revision 5", "URL of an archive"),
            ("restore b --dialect hraftd --to-revision 5 dir", "URL of an archive"),
            ("restore s3://a/b --every-member", "--to-file"),
            ("restore s3://a/b --to-time 2027-01-01T09:30:00", "zone"),
            ("del", "<KEY>"),
            ("del a --prefix --if-revision 1", "--if-revision"),
            ("put a 1 --fence a", "KEY@TOKEN"),
            ("put a 1 --ttl 1500ms", "whole seconds"),
            ("get a -o yaml", "json"),
            ("get a --nonsense", "quorate get --help"),
            ("lease show xyz", "hexadecimal"),
            ("lock a ls", "'ls' found; tip: put -- before"),
            ("--api a:1 get k", "found; tip: flags follow the command: `quorate get --api"),
            ("--api a:1", "'--api-addr'"),
            ("set a 1", "'set'; tip: `quorate put`"),
            ("health", "'health'; tip: `quorate status`"),
            ("version", "'version'; tip: use `quorate --version`"),
            ("help nonsense", "nonsense"),
            ("--api a:1 member list", "`quorate member list --api"),
            ("member add --nonsense", "quorate member add --help"),
            ("user add a --password b", "--new-password-file"),
            ("status --dialect hraftd", "--dialect"),
            ("restore b --dialect etcd -o yaml", "json"),
            ("quota --size 8", "8GiB"),
            ("quota --txn-bytes 0", "more than 0"),
            ("retention --age 1500ms", "whole seconds"),
            ("compact 0", "now"),
            ("defrag n1 --all", "--all"),
            ("get k --prefix", "found; tip: `quorate list"),
            ("ready --api nowhere", "--api"),
            ("restore b --peer-url nowhere", "--peer-url"),
            ("get k --user root:secret", "use --password-file"),
            ("get k --password secret", "--password-file"),
            ("get k --cert c.pem", "--key"),
            ("tls init --node ca", "another name"),
            ("tls init --node n1=a/b", "a/b"),
            ("tls renew --new-ca --drop-old-ca", "--drop-old-ca"),
            ("role grant r read", "<KEY>"),
            ("role grant r all k", "readwrite"),
            ("bench --clients 0", "--clients"),
            ("bench --reads 101", "--reads"),
            ("member list --api nowhere", "--api"),
            ("--name n1 member list", "member"),
            ("restore", "provided: <FILE>"),
            ("--listen-client-urls http://127.0.0.1:2379", "etcd's --listen-client-urls is --api-addr here"),
        ] {
            let args = std::iter::once("quorate").chain(args.split_whitespace());
            let Err(ConfigError::Usage(line)) = Invocation::parse(args.clone()) else { panic!("{args:?} was taken") };
            assert!(line.lines().count() == 1 && line.contains(part), "{line}");
        }
    }
}
