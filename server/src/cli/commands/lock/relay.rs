//! The signals that `quorate lock` forwards to its command.

use std::future::poll_fn;
use std::io;
use std::task::Poll;

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use crate::daemon::signals::was_ignored;

const RELAYED: [Signal; 6] = [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::USR1, Signal::USR2];

pub(super) struct SignalRelay(Vec<(Signal, unix::Signal)>);

impl SignalRelay {
    /// Installs the handlers. A signal that is ignored, as under `nohup`, stays ignored, also for the command.
    pub(super) fn listen() -> io::Result<Self> {
        let handled = RELAYED.into_iter().filter(|signal| !was_ignored(*signal));
        let listen = |signal: Signal| Ok((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
        handled.map(listen).collect::<io::Result<_>>().map(Self)
    }

    pub(super) async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            let is_pending =
                |(signal, stream): &mut (Signal, unix::Signal)| stream.poll_recv(context).is_ready().then_some(*signal);
            self.0.iter_mut().find_map(is_pending).map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

/// The exit code that a shell reports for a process killed by this signal.
pub(super) fn exit_code(signal: Signal) -> u8 {
    u8::try_from(128 + signal.as_raw()).unwrap_or(u8::MAX)
}
