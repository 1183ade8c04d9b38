//! Tells those who wait for etcd that the node is ready: systemd, and scripts that read the log.

use std::ffi::OsStr;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use quorate::Consistency;
use quorate::inside::Platform;

use crate::address::Address;
use crate::config::ETCD_VERSION;
use crate::service::Store;

const LOOKS_EVERY: Duration = Duration::from_millis(20);

/// As in etcd, a node is ready when it is a member, has a leader, and has caught up. The words of the lines are etcd's.
pub(super) async fn tell_when_ready<P: Platform>(store: Store<P>, addresses: Vec<Address>) {
    while store.node().health().ready.is_err() || store.view(Consistency::Linearizable).await.is_err() {
        tokio::time::sleep(LOOKS_EVERY).await;
    }
    tracing::info!("published local member to cluster through raft");
    tracing::info!(version = ETCD_VERSION, "enabled capabilities for version");
    tracing::info!("ready to serve client requests");
    for address in addresses {
        tracing::info!(%address, "serving client traffic insecurely; this is strongly discouraged!");
    }
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET").filter(|socket| !socket.is_empty()) else { return };
    loop {
        match notify(&socket) {
            Ok(()) => return tracing::info!("successfully notified init daemon"),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => tokio::time::sleep(LOOKS_EVERY).await,
            Err(error) => {
                return tracing::error!(%error, ?socket, "cannot tell systemd that the node is ready: check NOTIFY_SOCKET");
            }
        }
    }
}

/// See sd_notify(3).
fn notify(socket: &OsStr) -> io::Result<()> {
    let to = match socket.as_encoded_bytes() {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    let from = UnixDatagram::unbound()?;
    from.set_nonblocking(true)?;
    from.send_to_addr(b"READY=1", &to).map(drop)
}
