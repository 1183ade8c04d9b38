//! `quorate watch`: prints events, or runs a command for each.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

use clap::{Args, value_parser};

use super::input;
use super::item::{KvItem, key_bytes, key_text};
use super::resume::ResumingWatch;
use crate::cli::commands::process_tree::ProcessTree;
use crate::cli::common::{AdminError, AuthFlags, ClientArgs, CmdResult, Colour, Console, OutputFormat, bail, code};
use crate::escape::{json_line, one_line};

#[derive(Clone, Debug, Args)]
#[command(after_help = r#"Examples:
  quorate watch config/mode
  quorate watch users/ --prefix --from-revision 41 -o json
  quorate watch jobs/7/done --count 1
  quorate watch config/proxy --exec 'cat > proxy.conf && systemctl reload proxy'

Variables of the command:
  QUORATE_EVENT_TYPE      put or delete
  QUORATE_EVENT_KEY       the key
  QUORATE_EVENT_REVISION  the revision of the change
  the variables of the TLS and authentication flags, but not QUORATE_PASSWORD

Exit codes:
   0  after --count changes, or a signal
   1  the command of --exec has failed
  24  the history no longer has the next change
  27  permission to read the keys is denied, or was revoked"#)]
pub(crate) struct Watch {
    /// The key [default: all keys]
    #[arg(value_parser = input::key())]
    key: Option<String>,
    /// Watch all keys that begin with KEY
    #[arg(long)]
    prefix: bool,
    /// Start at this revision [default: the next one]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    from_revision: Option<u64>,
    /// Also print the previous value
    #[arg(long)]
    prev: bool,
    /// Exit after this many changes
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Run this with `sh -c` for each change, one at a time. Its standard input is the value, or the event with -o json
    #[arg(long, value_name = "COMMAND")]
    exec: Option<OsString>,
    #[command(flatten)]
    args: ClientArgs,
}

impl Watch {
    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        let kind = if self.prefix || self.key.is_none() { "prefix" } else { "key" };
        let target = format!("/watch?{kind}={}&prev={}", self.key.as_deref().unwrap_or_default(), self.prev);
        let cluster = self.args.cluster();
        let mut changes = ResumingWatch::open(cluster.clone(), target, self.from_revision).await?;
        for _ in 0..self.count.unwrap_or(u64::MAX) {
            let json = changes.next().await?;
            let change: KvItem = cluster.parse(&json)?;
            match (&self.exec, self.args.output) {
                (Some(script), OutputFormat::Json) => {
                    exec(script, &self.args.api.auth, &change, json_line(&json).into()).await?
                }
                (Some(script), _) => exec(script, &self.args.api.auth, &change, change.value()).await?,
                (None, OutputFormat::Text) => console.line(text(&change, console))?,
                (None, OutputFormat::Json) => console.json(&json)?,
                (None, OutputFormat::Raw) => console.value_line(&change.value())?,
            }
            if console.is_closed() {
                break;
            }
        }
        Ok(code::OK)
    }
}

fn text(change: &KvItem, console: &Console) -> String {
    let (colour, value) = match change.kind.as_str() {
        "put" => (Colour::Green, format!(" {}", one_line(&change.value()))),
        _ => (Colour::Red, String::new()),
    };
    let was =
        change.prev.as_ref().map(|prev| console.paint(Colour::Dim, &format!(" (was {})", one_line(&prev.value()))));
    let kind = console.paint(colour, &change.kind);
    let key = console.paint(Colour::Bold, &key_text(&change.key));
    format!("{} {kind} {key}{value}{}", change.mod_revision, was.unwrap_or_default())
}

async fn exec(script: &OsStr, auth: &AuthFlags, change: &KvItem, input: Vec<u8>) -> CmdResult<()> {
    let key = key_bytes(&change.key);
    let revision = change.mod_revision;
    // An environment variable cannot hold a zero byte.
    let key = if key.contains(&0) { change.key.clone().into_bytes() } else { key };
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(script).env("QUORATE_EVENT_TYPE", &change.kind);
    shell.env("QUORATE_EVENT_KEY", OsStr::from_bytes(&key)).env("QUORATE_EVENT_REVISION", revision.to_string());
    auth.export_to(&mut shell);
    let tree = ProcessTree::start(shell, Some(input));
    let code = tree.map_err(|error| AdminError::new(format!("cannot run sh for --exec: {error}")))?.wait().await;
    if code != 0 {
        let key = key_text(&change.key);
        bail!("the command ended with exit code {code} for {key}; resume with --from-revision {revision}");
    }
    Ok(())
}
