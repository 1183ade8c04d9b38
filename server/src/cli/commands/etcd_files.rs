//! Recognises etcd's own files. Quorate cannot read them, but must not report them as corrupt.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// A bbolt database has this number after the header of its first page, in the writer's byte order.
const BBOLT_MAGIC: u32 = 0xED0C_DAED;
const BBOLT_MAGIC_AT: u64 = 16;

/// For an etcd snapshot or data directory, a message that explains how to import its keys.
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
        "this is {what}, which Quorate cannot read; {first}, and make a backup of that etcd with `quorate import FILE \
         --from ADDR`"
    ))
}

fn is_bbolt(path: &Path) -> bool {
    let mut magic = [0; 4];
    // Never open a pipe: closing it would break its writer.
    path.is_file()
        && File::open(path).and_then(|file| file.read_exact_at(&mut magic, BBOLT_MAGIC_AT)).is_ok()
        && [BBOLT_MAGIC.to_le_bytes(), BBOLT_MAGIC.to_be_bytes()].contains(&magic)
}
