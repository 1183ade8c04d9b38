//! The file `peer-addresses` of a migrated node: what it advertises to its peers, one `host:port` on each line.
//!
//! etcd ignores `--initial-advertise-peer-urls` after its first start, so a migrated member's flag may be outdated. The
//! file replaces the flag, and follows `etcdctl member update`.

use std::io;
use std::path::Path;

use quorate_core::disk::{Disk, read_file, replace_file};

use crate::util::address::Address;

pub(crate) const FILE_NAME: &str = "peer-addresses";

/// `None` if there is no such file.
pub(crate) fn read(disk: &impl Disk, dir: &Path) -> io::Result<Option<Vec<String>>> {
    let content = match read_file(disk, &dir.join(FILE_NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        content => content?,
    };
    let text = String::from_utf8_lossy(&content);
    let addrs = text.split_whitespace().map(|addr| addr.parse::<Address>().ok().map(|addr| addr.to_string()));
    match addrs.collect::<Option<Vec<_>>>() {
        Some(addrs) if !addrs.is_empty() => Ok(Some(addrs)),
        _ => Err(io::Error::other(format!("{FILE_NAME} must have one host:port on each line; correct or remove it"))),
    }
}

pub(crate) fn write(disk: &impl Disk, dir: &Path, addrs: &[String]) -> io::Result<()> {
    replace_file(disk, &dir.join(FILE_NAME), format!("{}\n", addrs.join("\n")).as_bytes())
}

/// Changes the file, if the node has one.
pub(crate) fn update(disk: &impl Disk, dir: &Path, addrs: &[String]) -> io::Result<()> {
    match read(disk, dir)? {
        Some(stored) if stored != addrs => write(disk, dir, addrs),
        _ => Ok(()),
    }
}
