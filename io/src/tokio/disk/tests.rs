//! Tests of behaviour that the real disk has and the simulated one lacks.

use ::tokio::runtime::{Builder, Runtime};
use ::tokio::task::{LocalSet, spawn_blocking};
use tempfile::TempDir;

use super::*;

fn multi_threaded() -> Runtime {
    Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

#[test]
fn file_is_readable_from_every_kind_of_runtime_thread() {
    let dir = TempDir::new().unwrap();
    let file = RealDisk.open(&dir.path().join("file"), OpenMode::Create).unwrap();
    file.write_at(0, b"content").unwrap();
    let file = std::sync::Arc::new(file);
    let read = {
        let file = file.clone();
        move || {
            // The read past the end misses the cache, and so takes the blocking path.
            let mut buf = [0; 9];
            assert_eq!((file.read_at(0, &mut buf).unwrap(), &buf), (7, b"content\0\0"));
            assert_eq!(file.read_once(3, &mut buf).unwrap(), 4);
            is_shared_worker()
        }
    };
    let runtime = multi_threaded();
    let once = || read.clone();
    assert!(!once()(), "no runtime");
    let in_task = once();
    assert!(runtime.block_on(runtime.spawn(async move { in_task() })).unwrap(), "a task");
    assert!(!runtime.block_on(async { once()() }), "the future of block_on");
    let in_set = once();
    let spawned = once();
    let local = LocalSet::new();
    let both = local.block_on(&runtime, async move {
        (in_set(), ::tokio::task::spawn_local(async move { spawned() }).await.unwrap())
    });
    assert_eq!(both, (false, false), "a LocalSet");
    let blocking = once();
    assert!(!runtime.block_on(async { spawn_blocking(blocking).await.unwrap() }), "a blocking thread");
    let current = Builder::new_current_thread().enable_all().build().unwrap();
    assert!(!current.block_on(async { once()() }), "a runtime of one thread");
    let nested = once();
    let inside = runtime.spawn(async move {
        // A LocalSet on a worker thread that was handed over.
        block_in_place(|| Handle::current().block_on(LocalSet::new().run_until(async move { nested() })))
    });
    runtime.block_on(inside).unwrap();
}

/// Simulates a network file system whose server restarted and lost the lock.
#[test]
fn lock_taken_over_by_another_process_is_detected() {
    let dir = TempDir::new().unwrap();
    let mut first = RealDisk.lock(dir.path()).unwrap();
    RealDisk.take(&mut first).unwrap();
    assert_eq!(RealDisk.lock(dir.path()).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    assert!(!RealDisk.is_taken(dir.path(), &first).unwrap(), "an attempt takes nothing");
    first.dir.unlock().unwrap();
    first.file.unlock().unwrap();
    assert!(!RealDisk.is_taken(dir.path(), &first).unwrap(), "no other process has it yet");
    let mut second = RealDisk.lock(dir.path()).unwrap();
    assert!(!RealDisk.is_taken(dir.path(), &first).unwrap(), "it may only want to read");
    RealDisk.take(&mut second).unwrap();
    assert!(RealDisk.is_taken(dir.path(), &first).unwrap());
    assert!(!RealDisk.is_taken(dir.path(), &second).unwrap());
    fs::remove_file(dir.path().join(LOCK)).unwrap();
    assert!(!RealDisk.is_taken(dir.path(), &second).unwrap(), "an operator may delete the file");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn create_dir_all_tolerates_ancestors_that_cannot_be_synced() {
    let dir = TempDir::new().unwrap();
    // procfs cannot sync directories, and this path leads through some.
    let through = Path::new("/proc/self/root").join(dir.path().strip_prefix("/").unwrap());
    assert!(cannot_be_synced(&RealDisk.sync_dir(Path::new("/proc/self")).unwrap_err()));
    for _ in 0..2 {
        RealDisk.create_dir_all(&through.join("data/store")).unwrap();
    }
    assert!(dir.path().join("data/store").is_dir());
}

#[test]
fn removed_or_replaced_directory_is_not_held() {
    let dir = TempDir::new().unwrap();
    let disk = RealDisk;
    let data = dir.path().join("data");
    let aside = dir.path().join("aside");
    disk.create_dir_all(&data).unwrap();
    let lock = disk.lock(&data).unwrap();
    assert!(disk.holds(&data, &lock).unwrap());
    // An operator who reads that the directory is in use may try this.
    fs::remove_file(data.join(LOCK)).unwrap();
    assert_eq!(disk.lock(&data).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    assert!(disk.holds(&data, &lock).unwrap());
    fs::rename(&data, &aside).unwrap();
    assert!(!disk.holds(&data, &lock).unwrap(), "moved away");
    disk.create_dir_all(&data).unwrap();
    let other = disk.lock(&data).unwrap();
    assert!(!disk.holds(&data, &lock).unwrap(), "another in its place");
    assert!(disk.holds(&data, &other).unwrap());
    fs::remove_dir_all(&data).unwrap();
    assert!(!disk.holds(&data, &other).unwrap(), "deleted");
    fs::rename(&aside, &data).unwrap();
    assert!(disk.holds(&data, &lock).unwrap(), "back again");
}
