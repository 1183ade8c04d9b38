//! What all commands share: flags, the failover client, output, errors and exit codes.

pub(crate) mod archive;
mod auth_error;
mod auth_flags;
mod cluster;
mod console;
mod error;
mod flags;
mod progress;
pub(crate) mod scrub_text;
mod table;

pub(crate) use self::auth_error::WithExitCode;
pub(crate) use self::auth_flags::{AuthFlags, CA_FILE, PASSWORD_VARIABLE, UserNameParser, cert_files_in};
pub(crate) use self::cluster::ClusterClient;
pub(crate) use self::console::{Colour, Console, eprint_line};
pub use self::error::AdminError;
pub(crate) use self::error::{CmdResult, SignalPolicy, bail, code};
pub(crate) use self::flags::{ApiFlag, ClientArgs, size};
pub(crate) use self::progress::{ProgressLine, bytes_progress, pluralize};
pub(crate) use self::table::table;
pub(crate) use crate::duration::duration;
pub(crate) use crate::output::{OutputFlag, OutputFormat, Report};
