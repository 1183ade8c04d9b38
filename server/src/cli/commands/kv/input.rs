//! Reads keys and values from arguments, files and standard input.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;

use bytes::Bytes;
use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser};
use quorate_store::inside::util::percent;

use crate::cli::common::{AdminError, CmdResult, eprint_line};

/// More than any node accepts. Keeps endless input out of memory.
const INPUT_BYTES_MAX: u64 = 64 << 20;

/// Parses a key or prefix of arbitrary bytes into its percent-encoded form.
pub(crate) fn prefix() -> impl TypedValueParser<Value = String> {
    OsStringValueParser::new().map(|bytes: OsString| percent::encode(bytes.as_encoded_bytes()))
}

/// Like [`prefix`], but rejects an empty key, which is usually an unset shell variable.
pub(crate) fn key() -> impl TypedValueParser<Value = String> {
    prefix().try_map(|key: String| if key.is_empty() { Err("it is empty") } else { Ok(key) })
}

/// The revision and consistency of a read.
#[derive(Clone, Debug, Args)]
pub(super) struct ReadArgs {
    /// Read at this revision
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) revision: Option<u64>,
    /// Read one node's local state, which needs no quorum and may be out of date
    #[arg(long)]
    pub(super) stale: bool,
}

impl ReadArgs {
    pub(super) fn query(&self) -> String {
        let revision = self.revision.map(|revision| format!("&revision={revision}")).unwrap_or_default();
        format!("consistency={}{revision}", consistency(self.stale))
    }
}

pub(crate) fn consistency(stale: bool) -> &'static str {
    if stale { "stale" } else { "linearizable" }
}

/// Reads a whole file, or standard input.
pub(super) async fn read(what: &str, file: Option<PathBuf>) -> CmdResult<Bytes> {
    let name = file.as_ref().map_or("the standard input".into(), |file| file.display().to_string());
    if file.is_none() && io::stdin().is_terminal() {
        eprint_line(&format!("type the {what}, and end it with Ctrl-D"));
    }
    // On a blocking thread, so that a signal can end the wait.
    let read = tokio::task::spawn_blocking(move || {
        let from: Box<dyn Read> = match file {
            Some(file) => Box::new(File::open(file)?),
            None => Box::new(io::stdin()),
        };
        let mut bytes = Vec::new();
        if from.take(INPUT_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > INPUT_BYTES_MAX {
            Err(io::Error::other("it has more than 64 MiB, which no node takes"))
        } else {
            Ok(Bytes::from(bytes))
        }
    });
    let read = read.await.unwrap_or_else(|error| Err(error.into()));
    read.map_err(|error| AdminError::new(format!("cannot read the {what} from {name}: {error}")))
}
