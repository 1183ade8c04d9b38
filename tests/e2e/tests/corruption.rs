//! Data corruption on disk. A node with corrupt data reports the file and the offset, serves nothing, does not vote,
//! and changes nothing. `quorate inspect` reports the same.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use e2e::{Cluster, output, quorate};
use quorate_core::log::format::{BatchKind, parse_segment_name};
use quorate_core::log::recovery::{FoundBatch, scan_segment};

/// A single node, killed when its WAL had several segments and was fully sealed.
fn killed_node(test: &str) -> Cluster {
    let mut cluster = Cluster::new(test, 1);
    for round in 0..3 {
        cluster.start(0);
        cluster.wait_leader();
        for index in 0..20 {
            cluster.put(0, &format!("k{index}"), &format!("\"{round}.{}\"", "v".repeat(500)));
        }
        // The last batch is sealed after the WAL has been idle for 10 ms.
        e2e::pause(std::time::Duration::from_millis(300));
        cluster.nodes[0].kill();
    }
    cluster
}

/// The node's WAL segments with their valid batches.
fn segments(dir: &Path) -> Vec<(PathBuf, Vec<FoundBatch>)> {
    let names = files(dir).into_keys();
    let numbered = names.filter_map(|path| Some((parse_segment_name(path.file_name()?.to_str()?)?, path)));
    let mut numbered: Vec<(u64, PathBuf)> = numbered.collect();
    numbered.sort();
    let scan = |(number, path): (u64, PathBuf)| {
        let facts = scan_segment(number, &Bytes::from(fs::read(&path).expect("readable")), None);
        (path, facts.batches)
    };
    numbered.into_iter().map(scan).collect()
}

/// Every file below `dir` with its content, except the reserve, which is large and whose content does not matter.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(&dir).expect("readable") {
            let path = entry.expect("readable").path();
            if path.is_dir() {
                dirs.push(path)
            } else if path.ends_with("reserve") {
            } else {
                _ = found.insert(path.clone(), fs::read(&path).expect("readable"));
            }
        }
    }
    found
}

fn flip(path: &Path, offset: u64) {
    let mut bytes = fs::read(path).expect("readable");
    bytes[offset as usize] ^= 0x10;
    fs::write(path, bytes).expect("writable");
}

/// Asserts that startup fails with exit code 3 and one line that contains all `parts`, and that no file changes.
fn assert_rejected(what: &str, cluster: &Cluster, parts: &[&str]) {
    let dir = &cluster.nodes[0].data_dir;
    let intact = files(dir);
    let (code, text) = inspect(dir, &["--records"]);
    assert_eq!(code, Some(3), "{what}: {text}");
    let corrupt = text.lines().find(|line| line.contains("DAMAGED")).unwrap_or_default();
    for part in parts {
        assert!(corrupt.contains(part), "{what}: no {part:?} in {corrupt:?}");
    }
    assert_eq!(files(dir), intact, "{what}: quorate inspect changed a file");
    // The node takes the lock, and opens the store, which marks its file as open, before it reads the WAL.
    let is_data = |path: &PathBuf| path.extension() != Some("db".as_ref()) && !path.ends_with("lock");
    let data_files = || -> BTreeMap<_, _> { files(dir).into_iter().filter(|(path, _)| is_data(path)).collect() };
    let before = data_files();
    let output = output(cluster.command(0));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(3), "{what}: {stderr}");
    let line = stderr.lines().last().unwrap_or_default();
    for part in parts.iter().chain(&[dir.to_str().expect("UTF-8")]) {
        assert!(line.contains(part), "{what}: no {part:?} in {line:?}");
    }
    assert!(!stderr.contains("panicked"), "{what}: {stderr}");
    let after = data_files();
    let changed = after.iter().filter(|(path, bytes)| before.get(*path) != Some(bytes)).map(|(path, _)| path);
    assert_eq!(changed.collect::<Vec<_>>(), Vec::<&PathBuf>::new(), "{what}: the node changed a file");
    assert_eq!(before.len(), after.len(), "{what}: the node removed a file");
}

/// Runs `quorate inspect`. Returns its exit code, and its stdout and stderr.
fn inspect(dir: &Path, flags: &[&str]) -> (Option<i32>, String) {
    let mut command = quorate();
    command.arg("inspect").arg(dir).args(flags);
    let output = output(command);
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(text).expect("UTF-8"))
}

/// Corrupts the data, checks that the node rejects it, and restores the data.
fn with_corruption(cluster: &Cluster, what: &str, corrupt: impl FnOnce(), parts: &[&str]) {
    let dir = &cluster.nodes[0].data_dir;
    let intact = files(dir);
    corrupt();
    assert_rejected(what, cluster, parts);
    for (path, bytes) in &intact {
        fs::write(path, bytes).expect("writable");
    }
}

#[test]
fn corrupt_log_is_rejected_with_file_and_offset_and_left_unchanged() {
    let mut cluster = killed_node("corrupt-log");
    let segments = segments(&cluster.nodes[0].data_dir);
    let name = |path: &Path| path.file_name().expect("a file").to_str().expect("UTF-8").to_owned();
    let data = |batches: &[FoundBatch]| -> Vec<u64> {
        let data = batches.iter().filter(|batch| batch.header.kind == BatchKind::Data);
        data.map(|batch| batch.header.offset).collect()
    };
    let (newest, batches) = segments.last().expect("a log");
    assert_eq!(batches.last().map(|batch| batch.header.kind), Some(BatchKind::Seal), "the log is sealed");
    let last = *data(batches).last().expect("it has data");
    let at = |offset: u64| format!("offset {offset}");

    with_corruption(&cluster, "the body of the last batch", || flip(newest, last + 66), &[&name(newest), &at(last)]);
    with_corruption(&cluster, "the header of the last batch", || flip(newest, last + 20), &[&name(newest), &at(last)]);
    let middle = data(batches)[data(batches).len() / 2];
    with_corruption(&cluster, "a batch in the middle", || flip(newest, middle + 66), &[&name(newest), &at(middle)]);
    with_corruption(&cluster, "the newest segment's header", || flip(newest, 3), &[&name(newest), "offset 0"]);
    let older = segments.iter().rev().skip(1).find(|(_, batches)| !data(batches).is_empty());
    let (older, batches) = older.expect("an older segment has data");
    let first = data(batches)[0];
    with_corruption(&cluster, "an older segment", || flip(older, first + 66), &[&name(older), &at(first)]);
    let remove = || fs::remove_file(older).expect("writable");
    with_corruption(&cluster, "an older segment is missing", remove, &[&name(older), "missing"]);
    let remove_all = || {
        for (path, _) in &segments {
            fs::remove_file(path).expect("writable");
        }
    };
    with_corruption(&cluster, "all segments are missing", remove_all, &[]);

    cluster.start(0);
    cluster.wait_leader();
    assert_eq!(cluster.list(0).found.len(), 20, "the restored data is intact");
}

#[test]
fn inspect_describes_intact_data_without_changing_it() {
    let cluster = killed_node("inspected");
    let dir = &cluster.nodes[0].data_dir;
    let before = files(dir);
    let (code, text) = inspect(dir, &[]);
    println!("{text}");
    assert_eq!(code, Some(0), "{text}");
    for part in [
        "identity   node ",
        "bootstrap  cluster ",
        "initial member n1",
        "every block is intact",
        "vote       term ",
        "starts     3",
    ] {
        assert!(text.contains(part), "no {part:?} in {text}");
    }
    let (code, records) = inspect(dir, &["--records"]);
    assert_eq!(code, Some(0), "{records}");
    assert!(records.lines().count() > text.lines().count() + 60, "{records}");
    assert!(records.contains("membership 0-") || records.contains("membership "), "{records}");
    assert_eq!(files(dir), before, "inspecting changed something");

    let (code, text) = inspect(cluster.directory().path(), &[]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("contains no node data"), "{text}");
    let (code, text) = inspect(Path::new("/nowhere"), &[]);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("/nowhere"), "{text}");
}

#[test]
fn corrupt_identity_or_bootstrap_file_is_rejected_by_name() {
    let mut cluster = killed_node("corrupt-files");
    let dir = cluster.nodes[0].data_dir.clone();
    for file in ["identity", "bootstrap"] {
        let path = dir.join(file);
        let len = fs::metadata(&path).expect("it is there").len();
        for offset in [0, len / 2, len - 1] {
            with_corruption(&cluster, file, || flip(&path, offset), &[file]);
        }
        with_corruption(&cluster, file, || fs::write(&path, "").expect("writable"), &[file]);
    }
    cluster.start(0);
    cluster.wait_leader();
    assert_eq!(cluster.list(0).found.len(), 20, "the restored data is intact");
}

#[test]
fn corrupt_store_is_rebuilt_from_the_log() {
    let mut cluster = killed_node("corrupt-store");
    let store = cluster.nodes[0].data_dir.join("store");
    let names = || fs::read_dir(&store).expect("readable").map(|entry| entry.expect("readable").path());
    for name in ["CURRENT", "db"] {
        let path = names().find(|path| path.ends_with(name) || path.extension() == Some(name.as_ref()));
        let path = path.expect("the store has it");
        for offset in (0..fs::metadata(&path).expect("it is there").len()).step_by(if name == "db" { 999 } else { 1 }) {
            flip(&path, offset);
        }
        let (code, text) = inspect(&cluster.nodes[0].data_dir, &[]);
        assert_eq!(code, Some(3), "{text}");
        assert!(text.contains("DAMAGED: ") && text.contains("rebuilds the store"), "{text}");
        cluster.start(0);
        cluster.wait_leader();
        assert_eq!(cluster.list(0).found.len(), 20, "{name}");
        cluster.nodes[0].kill();
    }
}
