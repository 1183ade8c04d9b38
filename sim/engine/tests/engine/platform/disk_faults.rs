//! Traps, corruption, and crash points.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use openraft_rt::AsyncRuntime;
use quorate_core::disk::{Disk, File, OpenMode, replace_file};
use quorate_sim::platform::{
    CRASH_POINTS, Corruption, CrashPoint, Drive, FileClass, OperationKind, SimRuntime, Trap, TrapKind, global_now, run,
};

use super::disk::{drive, finish, start};

const SEGMENT: &str = "/log-0000000000000001.seg";

fn point(name: &str) -> &'static CrashPoint {
    CRASH_POINTS.iter().find(|point| point.name == name).expect("a point of this name")
}

fn trap(drive: &Drive, nth: u32, kind: TrapKind) {
    drive.set_trap(Trap { nth, kind });
}

/// Waits for the crash point, kills the process, and returns what is left of the file.
async fn killed_at_cut(drive: &Drive) -> Option<Vec<u8>> {
    let at = loop {
        match drive.cut() {
            Some((at, _)) => break at,
            None => SimRuntime::sleep(Duration::from_micros(1)).await,
        }
    };
    SimRuntime::sleep(Duration::from_nanos(at.saturating_sub(global_now()))).await;
    // The crash point holds even if the kill comes late.
    SimRuntime::sleep(Duration::from_millis(100)).await;
    drive.kill();
    assert!(drive.cut().is_none());
    drive.content(Path::new("/CURRENT"))
}

#[test]
fn crash_happens_exactly_at_its_crash_point() {
    for (name, left, durable) in [
        ("before CURRENT write", "old", "old"),
        ("before CURRENT sync", "old", "old"),
        ("before CURRENT rename", "old", "old"),
        ("after CURRENT rename, before directory sync", "new", "old"),
    ] {
        run(1, move || async move {
            let drive = drive(1);
            let disk = drive.boot();
            finish(&disk, |disk| replace_file(disk, Path::new("/CURRENT"), b"old").unwrap()).await;
            trap(&drive, 2, TrapKind::Cut(point(name)));
            finish(&disk, |disk| replace_file(disk, Path::new("/CURRENT"), b"old").unwrap()).await;
            let done = start(&disk, |disk| replace_file(disk, Path::new("/CURRENT"), b"new").unwrap());
            assert_eq!(killed_at_cut(&drive).await.unwrap(), left.as_bytes(), "{name}");
            assert!(!*done.lock().unwrap(), "a step that was cut never completes");
            assert_eq!(drive.counters().points[name], 1, "{:?}", drive.counters().points);
            let medium = drive.durable_of(FileClass::Current).into_iter().find(|(path, _)| path.ends_with("CURRENT"));
            assert_eq!(medium.unwrap().1, durable.as_bytes(), "{name}");
        });
    }
}

/// After the last operation of a step: it has taken effect, but its process never learns that.
#[test]
fn crash_after_last_operation_applies_it_without_completion() {
    run(1, || async {
        let drive = drive(1);
        let disk = drive.boot();
        trap(&drive, 1, TrapKind::Cut(point("after log delete")));
        finish(&disk, |disk| {
            disk.open(Path::new(SEGMENT), OpenMode::Create).unwrap().sync().unwrap();
        })
        .await;
        let done = start(&disk, |disk| disk.remove(Path::new(SEGMENT)).unwrap());
        killed_at_cut(&drive).await;
        assert!(!*done.lock().unwrap() && drive.files().is_empty());
        assert_eq!((drive.counters().points["after log delete"], drive.counters().undone), (1, 0));
    });
}

#[test]
fn stall_postpones_pending_crash_point() {
    run(1, || async {
        let drive = drive(1);
        let disk = drive.boot();
        trap(&drive, 1, TrapKind::Cut(point("after log sync")));
        start(&disk, |disk| disk.open(Path::new(SEGMENT), OpenMode::Create).unwrap().sync().unwrap());
        SimRuntime::sleep(Duration::from_micros(1)).await;
        let (before, _) = drive.cut().unwrap();
        drive.stall(Duration::from_secs(1));
        assert_eq!(drive.cut().unwrap().0, before + 1_000_000_000);
    });
}

#[test]
fn slow_syncs_affect_one_file_class_and_expire() {
    let took = |path: &'static str, after_ms| {
        run(1, move || async move {
            let drive = drive(1);
            let disk = drive.boot();
            drive.slow_syncs(FileClass::Segment, Duration::from_millis(300), Duration::from_secs(1));
            SimRuntime::sleep(Duration::from_millis(after_ms)).await;
            let begins = global_now();
            finish(&disk, |disk| disk.open(Path::new(path), OpenMode::Create).unwrap().sync().unwrap()).await;
            (global_now() - begins) / 1_000_000
        })
    };
    assert!((300..500).contains(&took(SEGMENT, 0)), "{}", took(SEGMENT, 0));
    assert!(took("/store-1.db", 0) < 200, "another class");
    assert!((90..300).contains(&took(SEGMENT, 900)), "none takes longer than the fault lasts");
    assert!(took(SEGMENT, 1_001) < 200, "it is over");
}

#[test]
fn random_crashes_count_their_crash_points() {
    let mut names = BTreeSet::new();
    for micros in (1..3000).step_by(11) {
        names.extend(run(micros, move || async move {
            let drive = drive(micros);
            let disk = drive.boot();
            start(&disk, |disk| replace_file(disk, Path::new("/CURRENT"), b"x").unwrap());
            SimRuntime::sleep(Duration::from_micros(micros)).await;
            drive.power_loss();
            drive.counters().points.into_keys().collect::<Vec<_>>()
        }));
    }
    let expected = ["before CURRENT sync", "after CURRENT rename, before directory sync"];
    assert!(expected.iter().all(|name| names.contains(name)), "{names:?}");
}

#[test]
fn injected_failures_match_operation_and_file_class() {
    run(1, || async {
        let drive = drive(1);
        let disk = drive.boot();
        trap(&drive, 2, TrapKind::Fail { act: OperationKind::Sync, class: Some(FileClass::Segment) });
        trap(&drive, 1, TrapKind::Fail { act: OperationKind::Write, class: Some(FileClass::Store) });
        finish(&disk, |disk| {
            let other = disk.open(Path::new("/f"), OpenMode::Create).unwrap();
            let segment = disk.open(Path::new(SEGMENT), OpenMode::Create).unwrap();
            let store = disk.open(Path::new("/store-1.redb"), OpenMode::Create).unwrap();
            for file in [&other, &segment] {
                file.write_at(0, b"x").unwrap();
                file.sync().unwrap();
            }
            assert_eq!(segment.sync().unwrap_err().raw_os_error(), Some(5));
            segment.sync().expect("only that one");
            assert_eq!(store.write_at(0, b"x").unwrap_err().raw_os_error(), Some(5));
        })
        .await;
        let failed: Vec<_> = drive.failures().iter().map(|failure| (failure.act, failure.class)).collect();
        assert_eq!(failed, [(OperationKind::Sync, FileClass::Segment), (OperationKind::Write, FileClass::Store)]);
        drive.kill();
        assert!(drive.failures().is_empty(), "they are those of the process that runs");
    });
}

/// A failed directory sync means that the file system's journal has failed: nothing can be written until a remount, and
/// then the content is that of the medium.
#[test]
fn failed_directory_sync_makes_disk_read_only_until_remount() {
    let mut seen = BTreeSet::new();
    for seed in 0..60 {
        seen.insert(run(seed, move || async move {
            let drive = drive(seed);
            let disk = drive.boot();
            finish(&disk, |disk| replace_file(disk, Path::new("/f"), b"old").unwrap()).await;
            drive.fail_syncs(1);
            finish(&disk, |disk| {
                disk.remove(Path::new("/f")).unwrap();
                let file = disk.open(Path::new("/g"), OpenMode::Create).unwrap();
                assert_eq!(disk.sync_dir(Path::new("/")).unwrap_err().raw_os_error(), Some(5));
                let read_only = Some(30);
                assert_eq!(file.write_at(0, b"x").unwrap_err().raw_os_error(), read_only);
                assert_eq!(file.sync().unwrap_err().raw_os_error(), read_only);
                assert_eq!(disk.sync_dir(Path::new("/")).unwrap_err().raw_os_error(), read_only);
                assert_eq!(disk.remove(Path::new("/g")).unwrap_err().raw_os_error(), read_only);
            })
            .await;
            drive.kill();
            let disk = drive.boot();
            finish(&disk, |disk| replace_file(disk, Path::new("/h"), b"new").unwrap()).await;
            drive.content(Path::new("/f")).is_some()
        }));
    }
    assert_eq!(seen.len(), 2, "the removal is there or it is not");
}

#[test]
fn corruption_is_visible_at_once_or_after_cache_eviction() {
    for seen in [true, false] {
        run(1, move || async move {
            let drive = drive(1);
            let disk = drive.boot();
            finish(&disk, |disk| replace_file(disk, Path::new("/f"), &[7; 9000]).unwrap()).await;
            let path = Path::new("/f");
            assert_eq!(drive.corrupt(path, 512, Corruption::Zero(512), seen), (512..1024).collect::<Vec<_>>());
            assert!(drive.corrupt(path, 512, Corruption::Zero(512), seen).is_empty() || !seen, "nothing changes twice");
            let zeros = |drive: &Drive| drive.content(path).unwrap().iter().filter(|byte| **byte == 0).count();
            assert_eq!(zeros(&drive), if seen { 512 } else { 0 });
            drive.evict();
            assert_eq!(zeros(&drive), 512, "a clean page may be read again at any time");
            assert_eq!(drive.corruptions()[0].offset, 512);
            assert!(drive.has_file(drive.corruptions()[0].file));
            finish(&drive.boot(), |disk| disk.remove(Path::new("/f")).unwrap()).await;
        });
    }
}

#[test]
fn eviction_keeps_dirty_pages() {
    run(1, || async {
        let drive = drive(1);
        let disk = drive.boot();
        finish(&disk, |disk| {
            replace_file(disk, Path::new("/f"), b"old").unwrap();
            disk.open(Path::new("/f"), OpenMode::Existing).unwrap().write_at(0, b"NEW").unwrap();
        })
        .await;
        drive.evict();
        assert_eq!(drive.content(Path::new("/f")).unwrap(), b"NEW");
    });
}

/// The process sees what it wrote until its pages leave the cache. Then the block has its old content, and a block that
/// was misdirected has overwritten another.
#[test]
fn lost_write_keeps_old_block_and_misdirected_write_overwrites_another() {
    let mut misdirected = 0;
    for (seed, elsewhere) in (0..40).map(|seed| (seed, seed % 2 == 0)) {
        misdirected += run(seed, move || async move {
            let drive = drive(seed);
            let disk = drive.boot();
            let path = Path::new("/store-1.redb");
            finish(&disk, |disk| replace_file(disk, Path::new("/store-1.redb"), &[1; 5 * 4096]).unwrap()).await;
            trap(&drive, 1, TrapKind::Lose { class: FileClass::Store, elsewhere });
            finish(&disk, |disk| {
                let file = disk.open(Path::new("/store-1.redb"), OpenMode::Existing).unwrap();
                file.write_at(4096, &[2; 2 * 4096]).unwrap();
                file.sync().unwrap();
            })
            .await;
            let blocks =
                |drive: &Drive| drive.content(path).unwrap().chunks(4096).map(|block| block[0]).collect::<Vec<_>>();
            assert_eq!(blocks(&drive), [1, 2, 2, 1, 1]);
            drive.power_loss();
            let counters = drive.counters();
            assert_eq!(counters.lost_writes, 1);
            let left = blocks(&drive);
            match counters.misdirected_writes {
                0 => assert!(left == [1, 1, 2, 1, 1] || left == [1, 2, 1, 1, 1] || elsewhere, "{left:?}"),
                _ => assert!(elsewhere && left[..] != [1, 2, 2, 1, 1], "{left:?}"),
            }
            assert_eq!(drive.corruptions().len() as u64, 1 + counters.misdirected_writes);
            counters.misdirected_writes
        });
    }
    assert!((5..20).contains(&misdirected), "{misdirected}");
}

/// Unsynced writes reach the medium in any order: of two files, and of two directories, either may have the newer
/// change alone.
#[test]
fn unsynced_changes_are_reordered_across_files_and_directories() {
    let mut files = BTreeSet::new();
    let mut entries = BTreeSet::new();
    for seed in 0..200 {
        let (of_files, of_entries) = run(seed, move || async move {
            let drive = drive(seed);
            let disk = drive.boot();
            disk.create_dir_all(Path::new("/a")).unwrap();
            disk.create_dir_all(Path::new("/b")).unwrap();
            finish(&disk, |disk| {
                for path in ["/a/f", "/b/f"] {
                    replace_file(disk, Path::new(path), b"old").unwrap();
                }
                for path in ["/a/f", "/b/f"] {
                    disk.open(Path::new(path), OpenMode::Existing).unwrap().write_at(0, b"new").unwrap();
                }
                for path in ["/a/g", "/b/g"] {
                    disk.open(Path::new(path), OpenMode::Create).unwrap();
                }
            })
            .await;
            drive.power_loss();
            let is_new = |path: &str| drive.content(Path::new(path)).unwrap() == b"new";
            let is_there = |path: &str| drive.content(Path::new(path)).is_some();
            ((is_new("/a/f"), is_new("/b/f")), (is_there("/a/g"), is_there("/b/g")))
        });
        files.insert(of_files);
        entries.insert(of_entries);
    }
    assert_eq!((files.len(), entries.len()), (4, 4), "{files:?} {entries:?}");
}

#[test]
fn full_disk_accepts_writes_after_space_is_freed() {
    run(1, || async {
        let drive = drive(1);
        let disk = drive.boot();
        finish(&disk, |disk| replace_file(disk, Path::new("/f"), &[1; 10_000]).unwrap()).await;
        assert_eq!(drive.used_bytes(), 3 * 4096);
        let full =
            quorate_sim::platform::DiskProfile { capacity_bytes: Some(drive.used_bytes()), ..Default::default() };
        drive.set_profile(full);
        finish(&disk, |disk| {
            let file = disk.open(Path::new("/f"), OpenMode::Existing).unwrap();
            file.write_at(0, &[2; 10_000]).unwrap();
            assert_eq!(file.write_at(12_288, b"x").unwrap_err().kind(), std::io::ErrorKind::StorageFull);
            file.sync().unwrap();
        })
        .await;
        drive.set_profile(quorate_sim::platform::DiskProfile::default());
        finish(&disk, |disk| {
            disk.open(Path::new("/f"), OpenMode::Existing).unwrap().write_at(12_288, b"x").unwrap();
        })
        .await;
        assert_eq!(drive.counters().refused_for_space, 1);
    });
}

/// Space that is reserved for a full disk is useful only if freeing it makes room.
#[test]
fn truncation_frees_allocated_space() {
    run(1, || async {
        let drive = drive(1);
        let disk = drive.boot();
        finish(&disk, |disk| disk.open(Path::new("/a"), OpenMode::Create).unwrap().allocate(64 << 10).unwrap()).await;
        let full = quorate_sim::platform::DiskProfile {
            capacity_bytes: Some(drive.used_bytes() - 4096),
            ..Default::default()
        };
        drive.set_profile(full);
        finish(&disk, |disk| {
            let a = Path::new("/a");
            let b = Path::new("/b");
            let b = disk.open(b, OpenMode::Create).unwrap();
            assert_eq!(b.write_at(0, b"x").unwrap_err().kind(), std::io::ErrorKind::StorageFull);
            disk.open(a, OpenMode::Existing).unwrap().set_len(56 << 10).unwrap();
            b.write_at(0, b"x").unwrap();
            assert_eq!(b.write_at(4096, b"x").unwrap_err().kind(), std::io::ErrorKind::StorageFull);
        })
        .await;
        assert_eq!(drive.used_bytes(), 60 << 10);
    });
}
