//! Recognises the files of etcd itself. Quorate cannot read them, but it must not call them damaged.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// A bbolt database has this number behind the header of its first page, in the byte order of the machine that wrote it.
const BBOLT_MAGIC: u32 = 0xED0C_DAED;
const BBOLT_MAGIC_AT: u64 = 16;

/// If this is a snapshot or a data directory of etcd: one line that says so, and how to get at its keys.
pub(super) fn advice(path: &Path) -> Option<String> {
    let (what, first) = if is_bbolt(path) {
        let first = "run `etcdutl snapshot restore` on it, start etcd on the result";
        ("a snapshot of etcd itself (a bbolt database)", first)
    } else if is_bbolt(&path.join("member/snap/db")) {
        ("a data directory of etcd", "start etcd on it")
    } else {
        return None;
    };
    Some(format!(
        "this is {what}, which Quorate cannot read; {first}, and make a backup of that etcd with `quorate import FILE --from ADDR`"
    ))
}

fn is_bbolt(path: &Path) -> bool {
    let mut magic = [0; 4];
    // A pipe is not even opened: its writer would take the closing for the end.
    path.is_file()
        && File::open(path).and_then(|file| file.read_exact_at(&mut magic, BBOLT_MAGIC_AT)).is_ok()
        && [BBOLT_MAGIC.to_le_bytes(), BBOLT_MAGIC.to_be_bytes()].contains(&magic)
}
