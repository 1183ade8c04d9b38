//! `quorate lock`: runs a command while holding a distributed lock.
//!
//! ```text
//! quorate lock            waits in the queue, renews the lease, terminates its descendants if the lock is lost
//! └─ quorate lock-guard   terminates its descendants if `quorate lock` is killed
//!    └─ the command, and its children
//! ```

mod relay;
mod session;
mod watchdog;

use std::ffi::OsString;
use std::process::Command;
use std::time::Duration;

use clap::Args;
use rustix::process::Signal;
use serde_json::json;
use tokio::time::{Instant, sleep};

use self::relay::{SignalRelay, exit_code};
use self::session::{HeldLock, HolderInfo, LockJson, LockSession};
pub(super) use self::watchdog::LockWatchdog;
use super::kv::item::key_text;
use super::kv::{input, lease};
use super::process_tree::{self, ProcessTree};
use crate::cli::common::{AdminError, ClientArgs, CmdResult, Console, OutputFormat, SignalPolicy, code, duration};
use crate::client::Endpoint;
use crate::escape::one_line;

/// The exit codes of `quorate lock` itself, in the range that `timeout` and shells use and commands avoid.
const LOST: u8 = 123;
const BUSY: u8 = 124;
const FAILED: u8 = 125;

#[derive(Clone, Debug, Args)]
#[command(after_help = r#"Examples:
  quorate lock deploy -- ./deploy.sh
  quorate lock nightly --wait 0 -- ./report.sh
  quorate lock report -- sh -c 'quorate put report done --fence "$QUORATE_LOCK_FENCE"'
  quorate lock deploy --show

Variables of the command:
  QUORATE_LOCK_TOKEN  the fencing token: a number that is greater for each holder
  QUORATE_LOCK_KEY    the key of this holder, percent-encoded
  QUORATE_LOCK_FENCE  both, for `put --fence` and `del --fence`
  QUORATE_LOCK_LEASE  the lease, for keys that should be deleted with the lock
  QUORATE_API         the nodes of --api
  the variables of the TLS and authentication flags, but not QUORATE_PASSWORD

Exit codes:
  that of the command, or 128 plus the number of the signal that killed it
  123  the lock was lost or could not be verified; the command was terminated
  124  another client held the lock until --wait expired
  125  the lock could not be taken for another reason
  126  the command cannot be run
  127  the command was not found"#)]
pub(crate) struct Lock {
    /// Lock name; `etcdctl lock` uses the same locks
    #[arg(value_parser = input::key())]
    name: String,
    /// The command and its arguments [default: print the fence and hold the lock until a signal arrives]
    #[arg(last = true)]
    command: Vec<OsString>,
    /// How long the lock outlives a crashed or partitioned holder
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = lease::ttl)]
    ttl: u64,
    /// Give up after this time; 0 tries once [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = duration)]
    wait: Option<Duration>,
    /// Description of this holder for other clients [default: host name and process id]
    #[arg(long, value_name = "TEXT")]
    holder: Option<String>,
    /// Only print the holder and the number of waiters; exits with 20 if the lock is free
    #[arg(long, conflicts_with_all = ["command", "wait", "holder"])]
    show: bool,
    #[command(flatten)]
    args: ClientArgs,
}

impl Lock {
    pub(super) fn on_signal(&self) -> SignalPolicy {
        if self.show { SignalPolicy::Fail } else { SignalPolicy::Handle }
    }

    pub(super) async fn run(self, console: &mut Console) -> CmdResult {
        if self.show {
            return self.show(console).await;
        }
        let mut relay = SignalRelay::listen().map_err(|error| failed(format!("cannot handle signals: {error}")))?;
        let mut session = LockSession::new(self.args.cluster(), &self.name, self.ttl);
        let acquired = tokio::select! {
            biased;
            signal = relay.next() => Err(failed("stopped while waiting for the lock").with_code(exit_code(signal))),
            acquired = self.acquire(&mut session) => acquired,
        };
        let ended = match acquired {
            Ok(mut held) if self.command.is_empty() => self.hold(&mut held, &mut relay, console).await,
            Ok(mut held) => self.supervise(&mut held, &mut relay).await,
            Err(error) => Err(error),
        };
        tokio::select! {
            biased;
            _ = relay.next() => {}
            () = session.release() => {}
        }
        ended
    }

    async fn acquire(&self, session: &mut LockSession) -> CmdResult<HeldLock> {
        let host = || std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let holder =
            self.holder.clone().unwrap_or_else(|| format!("{}, process {}", host().trim(), std::process::id()));
        let wait = self.wait.filter(|wait| !wait.is_zero());
        let busy = || failed(format!("the lock {} is held by another client", key_text(&self.name))).with_code(BUSY);
        session.grant_lease().await.map_err(failed)?;
        tokio::select! {
            biased;
            held = session.acquire(&holder, self.wait == Some(Duration::ZERO)) => {
                held.map_err(|error| if error.exit_code() == code::CONFLICT { busy() } else { failed(error) })
            }
            () = sleep(wait.unwrap_or_default()), if wait.is_some() => Err(busy()),
        }
    }

    async fn hold(&self, held: &mut HeldLock, relay: &mut SignalRelay, console: &mut Console) -> CmdResult {
        let fence = held.fence().clone();
        console.line(match self.args.output {
            OutputFormat::Text => format!("holding {}; the fence is {fence}", key_text(&self.name)),
            OutputFormat::Json => json!({ "key": fence.key, "token": fence.token, "lease": held.lease() }).to_string(),
            OutputFormat::Raw => fence.to_string(),
        })?;
        tokio::select! {
            biased;
            why = held.keep_alive() => Err(self.lost(&why)),
            _ = relay.next() => Ok(code::OK),
        }
    }

    async fn supervise(&self, held: &mut HeldLock, relay: &mut SignalRelay) -> CmdResult {
        let tree = ProcessTree::start(self.watchdog_command(held), None);
        let mut tree = tree.map_err(|error| failed(format!("cannot start the command: {error}")))?;
        let grace = held.grace();
        let ended = tokio::select! {
            biased;
            why = held.keep_alive() => Err(why),
            code = forward_signals(&mut tree, relay, grace) => Ok(code),
        };
        // The command may have exited while this process was paused, or just after the lock was lost.
        let why = match ended {
            Ok(code) => match held.confirm().await {
                Ok(()) => return Ok(code),
                Err(why) => why,
            },
            Err(why) => why,
        };
        tree.terminate(held.kill_at()).await;
        Err(self.lost(&why))
    }

    fn watchdog_command(&self, held: &HeldLock) -> Command {
        let fence = held.fence();
        let cluster = self.args.cluster();
        let api: Vec<_> = cluster.nodes().iter().map(Endpoint::to_flag_value).collect();
        let mut command = LockWatchdog::command(&self.command);
        command.env("QUORATE_LOCK_TOKEN", fence.token.to_string()).env("QUORATE_LOCK_KEY", &fence.key);
        command.env("QUORATE_LOCK_FENCE", fence.to_string()).env("QUORATE_LOCK_LEASE", held.lease());
        command.env("QUORATE_API", api.join(","));
        self.args.api.auth.export_to(&mut command);
        command
    }

    fn lost(&self, why: &str) -> AdminError {
        AdminError::new(format!("the lock {} is lost: {why}", key_text(&self.name))).with_code(LOST)
    }

    async fn show(&self, console: &mut Console) -> CmdResult {
        let mut cluster = self.args.cluster();
        let name = key_text(&self.name);
        let response = cluster.get(&format!("/locks/{}", self.name)).await?;
        let LockJson { holder, waiting } = cluster.parse(&response.body)?;
        match (self.args.output, &holder) {
            (OutputFormat::Json, _) => console.json(&response.body)?,
            (OutputFormat::Raw, _) => holder.iter().try_for_each(|info| console.line(info.fence.to_string()))?,
            (OutputFormat::Text, None) => console.line(format!("{name} is free"))?,
            (OutputFormat::Text, Some(HolderInfo { fence, lease, holder })) => {
                let holder = holder.as_deref().filter(|holder| !holder.is_empty()).unwrap_or("a client without a name");
                let holder = one_line(holder.as_bytes());
                let lease = lease.as_deref().unwrap_or("none");
                let token = fence.token;
                console.line(format!("{name} is held by {holder}: token {token}, lease {lease}, {waiting} waiting"))?;
            }
        }
        Ok(if holder.is_some() { code::OK } else { code::NOT_FOUND })
    }
}

/// Forwards signals until the command exits. After a termination signal, its children do not outlive it.
async fn forward_signals(tree: &mut ProcessTree, relay: &mut SignalRelay, grace: Duration) -> u8 {
    let mut is_ending = false;
    let code = loop {
        let signal = tokio::select! {
            biased;
            signal = relay.next() => signal,
            code = tree.wait() => break code,
        };
        is_ending |= ![Signal::USR1, Signal::USR2].contains(&signal);
        if !([Signal::INT, Signal::QUIT].contains(&signal) && process_tree::is_in_foreground()) {
            tree.signal(signal);
        }
    };
    // The watchdog reports its command's end as an exit code. If a signal killed the watchdog, the command still runs.
    if is_ending || tree.was_killed() {
        tree.terminate(Instant::now() + grace).await;
    }
    code
}

fn failed(line: impl ToString) -> AdminError {
    AdminError::new(line).with_code(FAILED)
}
