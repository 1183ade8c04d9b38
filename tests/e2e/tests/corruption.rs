//! Data corruption on disk. A node with corrupt data reports the file and the offset, serves nothing, does not vote,
//! and changes nothing. `quorate inspect` reports the same.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use e2e::{Cluster, DEADLINE, Signal, eventually, http, output, quorate};
use quorate_core::log::format::{BatchHeader, BatchKind, parse_segment_name};
use quorate_core::log::mark::{self, LogMark, StoredMark};
use quorate_core::log::recovery::{Found, FoundBatch, scan_segment};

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

/// A single node that has acknowledged 120 writes, of which its second segment has the last 110.
fn written_node(test: &str) -> Cluster {
    let mut cluster = Cluster::started(test, 1);
    for index in 0..120 {
        if index == 10 {
            cluster.nodes[0].kill();
            cluster.start(0);
            cluster.wait_leader();
        }
        cluster.put(0, &format!("k{index}"), "1");
    }
    cluster
}

/// The newest segment, and its last batch with an entry.
fn last_write(dir: &Path) -> (PathBuf, BatchHeader) {
    let (newest, batches) = segments(dir).pop().expect("a log");
    let has_entry = |batch: &&FoundBatch| batch.records.iter().any(|record| matches!(record, Found::Entry(..)));
    (newest, batches.iter().rfind(has_entry).expect("it has entries").header)
}

/// Truncates a file, and then extends it with zeros to `len`.
fn cut(path: &Path, offset: u64, len: u64) {
    let file = fs::File::options().write(true).open(path).expect("writable");
    file.set_len(offset).and_then(|()| file.set_len(len)).expect("writable");
}

fn assert_lost_end_is_rejected(cluster: &Cluster) {
    let (newest, last) = last_write(&cluster.nodes[0].data_dir);
    let name = newest.file_name().and_then(|name| name.to_str()).expect("UTF-8");
    let len = fs::metadata(&newest).expect("it is there").len();
    let parts = [name, &format!("offset {}", last.offset), "had been synced is missing"];
    with_corruption(cluster, "the last write is cut off", || cut(&newest, last.offset, last.offset), &parts);
    with_corruption(cluster, "the last write is zeroed", || cut(&newest, last.offset, len), &parts);
    with_corruption(cluster, "the newest segment is zeroed", || cut(&newest, 0, len), &[name]);
    let remove = || fs::remove_file(&newest).expect("writable");
    with_corruption(cluster, "the newest segment is deleted", remove, &[name, "this segment is missing"]);
}

/// Loses the newest segment, and checks that `quorate repair` finds all keys in the store and reports the lost end.
fn assert_store_has_all_writes(cluster: &Cluster) {
    let dir = &cluster.nodes[0].data_dir;
    fs::remove_file(last_write(dir).0).expect("writable");
    let refusal = String::from_utf8(output(cluster.command(0)).stderr).expect("UTF-8");
    assert!(refusal.contains("`quorate repair`"), "{refusal}");
    let mut repair = quorate();
    repair.arg("repair").arg(dir).arg(cluster.directory().path().join("backup")).args(["-o", "json"]);
    let repaired = output(repair);
    let report: serde_json::Value = serde_json::from_slice(&repaired.stdout).expect("JSON");
    assert_eq!(repaired.status.code(), Some(29), "{report}");
    assert_eq!(report["keys"], 120, "{report}");
    assert_eq!(report["lost"][0]["kind"], "unreadable_entries", "{report}");
    assert!(report["lost"][0]["last"].is_null(), "{report}");
}

#[test]
fn log_that_lost_its_end_after_a_stop_is_rejected_and_the_store_has_the_writes() {
    let mut cluster = written_node("lost-end-stop");
    assert!(cluster.nodes[0].stop(Signal::TERM).success());
    assert_lost_end_is_rejected(&cluster);
    assert_store_has_all_writes(&cluster);
}

#[test]
fn log_that_lost_its_end_after_an_idle_node_was_killed_is_rejected_and_the_store_has_the_writes() {
    let mut cluster = written_node("lost-end-kill");
    let dir = cluster.nodes[0].data_dir.clone();
    let (_, last) = last_write(&dir);
    eventually("the mark and the store have the last write", DEADLINE, || {
        let stored = fs::read(dir.join(mark::FILE_NAME)).ok().and_then(|file| StoredMark::decode(&file).ok());
        let is_marked = stored.is_some_and(|stored| stored.mark.sequence >= last.sequence);
        let metrics = http::Client::new(cluster.nodes[0].api_port, DEADLINE).send("GET", "/metrics", None);
        let is_committed =
            metrics.is_ok_and(|all| all.text().lines().any(|line| line == "quorate_store_dirty_bytes 0"));
        (is_marked && is_committed).then_some(()).ok_or(format!("{stored:?}, committed: {is_committed}"))
    });
    cluster.nodes[0].kill();
    assert_lost_end_is_rejected(&cluster);
    assert_store_has_all_writes(&cluster);
}

#[test]
fn intact_log_starts_with_a_missing_corrupt_stale_or_foreign_mark() {
    let mut cluster = Cluster::started("harmless-marks", 1);
    let path = cluster.nodes[0].data_dir.join(mark::FILE_NAME);
    let stale = fs::read(&path).expect("the node has a mark");
    let (_, foreign) = StoredMark::create(LogMark { uuid: 1, sequence: 1 << 40, segment: 99, offset: 4096 });
    let cases = [
        (None, "mark       none"),
        (Some(vec![0xff; stale.len()]), "mark       corrupt"),
        (Some(Vec::new()), "mark       corrupt"),
        // A binary that does not know the mark leaves it behind.
        (Some(stale), "mark       the log was synced up to"),
        (Some(foreign), "mark       of another log"),
    ];
    for (count, (content, described)) in (1..).zip(cases) {
        cluster.put(0, &format!("k{count}"), "1");
        assert!(cluster.nodes[0].stop(Signal::TERM).success());
        match content {
            Some(content) => fs::write(&path, content).expect("writable"),
            None => fs::remove_file(&path).expect("writable"),
        }
        let (code, text) = inspect(&cluster.nodes[0].data_dir, &[]);
        assert!(code == Some(0) && text.contains(described), "{text}");
        cluster.start(0);
        cluster.wait_leader();
        assert_eq!(cluster.list(0).found.len(), count, "{described}");
    }
    cluster.put(0, "last", "1");
    assert!(cluster.nodes[0].stop(Signal::TERM).success());
    let (newest, last) = last_write(&cluster.nodes[0].data_dir);
    with_corruption(&cluster, "the new mark counts", || cut(&newest, last.offset, last.offset), &["had been synced"]);
}
