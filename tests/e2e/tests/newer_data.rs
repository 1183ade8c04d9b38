//! Data written by a newer version. A node reports it as such and not as corruption, says what to do, and changes
//! nothing. `quorate inspect` reports the same.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::Bytes;
use e2e::{Cluster, output, quorate};
use quorate_core::log::format::parse_segment_name;
use quorate_core::log::recovery::scan_segment;

const MESSAGE: &str = "written by a newer version: format 2, this binary supports 1; start the newer binary";

/// A file of the data directory, and a function that converts it to the next format version.
type FileCase = (&'static str, fn(&mut Vec<u8>));

const CASES: [FileCase; 10] = [
    ("log-", |file| bump_version(file, 0, 8, 48)),
    ("log-", |file| {
        let facts = scan_segment(newest_segment(file), &Bytes::copy_from_slice(file), None);
        let last = facts.batches.last().expect("a batch").header.offset as usize;
        bump_version(file, last, 4, 60);
    }),
    ("identity", |file| bump_version(file, 0, 8, 36)),
    ("wal-mark", |file| bump_version(file, 0, 8, 52)),
    ("bootstrap", newer_record),
    ("admission", newer_record),
    ("promise", newer_record),
    ("secret", newer_record),
    ("store/CURRENT", |file| bump_version(file, 0, 4, 16)),
    ("store/store-", |file| {
        for copy in [0, 8192] {
            file[copy + 4] = 2;
            let crc = crc32c::crc32c_append(crc32c::crc32c(&file[copy..copy + 32]), &file[copy + 4096..copy + 8192]);
            file[copy + 32..copy + 36].copy_from_slice(&crc.to_le_bytes());
        }
    }),
];

/// Sets a header's version to 2, and updates the checksum that follows the header.
fn bump_version(file: &mut [u8], header: usize, version: usize, crc: usize) {
    file[header + version] = 2;
    let sum = crc32c::crc32c(&file[header..header + crc]);
    file[header + crc..header + crc + 4].copy_from_slice(&sum.to_le_bytes());
}

/// The segment number in a WAL file's header.
fn newest_segment(file: &[u8]) -> u64 {
    u64::from_le_bytes(file[40..48].try_into().expect("8 bytes"))
}

/// A checksum and a protobuf message, of which this version knows only that the first field is the format version.
fn newer_record(file: &mut Vec<u8>) {
    let content = [8, 2, 0x7a, 1, b'?'];
    *file = [&crc32c::crc32c(&content).to_le_bytes()[..], &content].concat();
}

/// The file whose name starts with `name`; for the WAL, the newest segment.
fn path(dir: &Path, name: &str) -> PathBuf {
    let names = fs::read_dir(dir).expect("readable").map(|entry| entry.expect("readable").file_name());
    let segments =
        names.filter_map(|name| name.to_str().filter(|name| parse_segment_name(name).is_some()).map(str::to_owned));
    match name {
        "log-" => dir.join(segments.max().expect("a log")),
        "store/store-" => {
            let current = fs::read(dir.join("store/CURRENT")).expect("readable");
            dir.join(format!("{name}{}.db", quorate_core::store_file::decode_current(&current).expect("it is intact")))
        }
        _ => dir.join(name),
    }
}

fn run_output(mut command: Command, code: i32) -> String {
    command.env("QUORATE_LOG_LEVEL", "error");
    let output = output(command);
    let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
    assert_eq!(output.status.code(), Some(code), "{text}");
    text
}

fn mentions_corruption(text: &str) -> bool {
    ["corrupt", "damage"].iter().any(|word| text.to_lowercase().contains(word))
}

#[test]
fn newer_format_is_reported_for_every_file_type() {
    let mut cluster = Cluster::started("newer-data", 1);
    cluster.put(0, "a", "1");
    let backup = cluster.directory().path().join("backup");
    assert_eq!(e2e::run_cli(&cluster.nodes[0], &format!("backup {}", backup.display())).0, 0);
    cluster.nodes[0].kill();
    let dir = cluster.nodes[0].data_dir.clone();
    for (number, (name, next_format)) in CASES.into_iter().enumerate() {
        let path = path(&dir, name);
        let original = fs::read(&path).ok();
        // Only a node without a cluster reads its `promise` file.
        let cluster_record = (name == "promise").then(|| fs::read(dir.join("bootstrap")).expect("it has one"));
        if cluster_record.is_some() {
            fs::remove_file(dir.join("bootstrap")).expect("writable");
        }
        let mut newer = original.clone().unwrap_or_default();
        next_format(&mut newer);
        fs::write(&path, &newer).expect("writable");

        let mut inspect = quorate();
        inspect.arg("inspect").arg(&dir);
        for text in [run_output(inspect, 3), run_output(cluster.command(0), 3)] {
            let file = path.file_name().and_then(|name| name.to_str()).expect("UTF-8");
            let is_reported = text.lines().any(|line| line.contains(file) && line.contains(MESSAGE));
            assert!(is_reported, "{number} {name}: {text}");
            assert!(!mentions_corruption(&text) && !text.contains("rebuild"), "{number} {name}: {text}");
        }
        assert!(fs::read(&path).expect("it is there") == newer, "{number} {name} was changed");

        match original {
            Some(original) => fs::write(&path, original).expect("writable"),
            None => fs::remove_file(&path).expect("writable"),
        }
        if let Some(record) = cluster_record {
            fs::write(dir.join("bootstrap"), record).expect("writable");
        }
    }
    let mut newer = fs::read(&backup).expect("it was written");
    newer[4] = 2;
    fs::write(&backup, newer).expect("writable");
    let mut restore = quorate();
    restore.arg("restore").arg(&backup).arg("--data-dir").arg(cluster.directory().path().join("restored"));
    let text = run_output(restore, 3);
    assert!(text.contains(MESSAGE) && !mentions_corruption(&text), "{text}");

    cluster.start(0);
    cluster.wait_leader();
    assert_eq!(cluster.list(0).found.len(), 1, "the restored data is intact");
}
