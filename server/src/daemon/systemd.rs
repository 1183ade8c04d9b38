//! Messages to systemd: see sd_notify(3).

use std::ffi::OsString;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// How soon a message is sent again if systemd's queue is full.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// The socket at which systemd listens.
pub(super) struct Systemd(OsString);

impl Systemd {
    /// `None` unless a unit of `Type=notify` has started this process.
    pub(super) fn find() -> Option<Self> {
        std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()).map(Self)
    }

    /// Tries once: nothing may delay a stop, and systemd will see the process end.
    pub(super) fn notify_stopping() {
        if let Some(systemd) = Self::find() {
            let _ = systemd.send("STOPPING=1\nSTATUS=stopping");
        }
    }

    /// Returns whether the message was sent. If not, the log says why.
    pub(super) async fn notify(&self, message: &str) -> bool {
        loop {
            match self.send(message) {
                Ok(()) => return true,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => tokio::time::sleep(RETRY_DELAY).await,
                Err(error) => {
                    let socket = &self.0;
                    tracing::error!(%error, ?socket, "cannot tell systemd whether the node is ready: check NOTIFY_SOCKET");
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

/// The line that `systemctl status` shows. The text may come from a peer: a line end would begin another command, and systemd drops a
/// message of more than 4 KiB.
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
