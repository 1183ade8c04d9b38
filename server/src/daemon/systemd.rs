//! systemd notifications: see sd_notify(3).

use std::ffi::OsString;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// The retry delay when systemd's queue is full.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// systemd's notification socket.
pub(super) struct Systemd(OsString);

impl Systemd {
    /// `None` unless a `Type=notify` unit started this process.
    pub(super) fn find() -> Option<Self> {
        std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()).map(Self)
    }

    /// Tries once: nothing may delay a shutdown, and systemd sees the process exit anyway.
    pub(super) fn notify_stopping() {
        if let Some(systemd) = Self::find() {
            let _ = systemd.send("STOPPING=1\nSTATUS=stopping");
        }
    }

    /// Returns whether the message was sent, and logs a failure.
    pub(super) async fn notify(&self, message: &str) -> bool {
        loop {
            match self.send(message) {
                Ok(()) => return true,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => tokio::time::sleep(RETRY_DELAY).await,
                Err(error) => {
                    let socket = &self.0;
                    tracing::error!(%error, ?socket, "cannot notify systemd of readiness: check NOTIFY_SOCKET");
                    return false;
                }
            }
        }
    }

    fn send(&self, message: &str) -> io::Result<()> {
        let to = match self.0.as_encoded_bytes() {
            #[cfg(target_os = "linux")]
            [b'@', name @ ..] => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)?,
            _ => SocketAddr::from_pathname(&self.0)?,
        };
        let from = UnixDatagram::unbound()?;
        from.set_nonblocking(true)?;
        from.send_to_addr(message.as_bytes(), &to).map(drop)
    }
}

/// The line that `systemctl status` shows. The text may come from a peer, so it is sanitized: a newline would inject a
/// command, and systemd drops messages over 4 KiB.
pub(super) fn status(text: &str) -> String {
    let shown: String = text.chars().take(500).map(|c| if c.is_control() { ' ' } else { c }).collect();
    format!("STATUS={shown}")
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_status_is_one_short_line() {
        assert_eq!(super::status("n2\nREADY=1"), "STATUS=n2 READY=1");
        assert!(super::status(&"𝄞".repeat(5000)).len() < 4000);
    }
}
