use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use super::{Keys, body_of, content, endless_body, failing_body, open_directory, read, until};
use crate::platform::bucket::{ListedObject, ListingPage};

#[tokio::test]
async fn objects_are_private_files_and_only_put_creates_the_root() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("new/root/");
    let bucket = open_directory(&root, &Keys::default());
    assert_eq!(bucket.list("", "").await.unwrap(), ListingPage::default());
    assert_eq!(read(&bucket, "a/b").await.unwrap_err().kind(), ErrorKind::NotFound);
    bucket.delete("a/b").await.unwrap();
    assert!(!root.exists());

    let bytes = content(600_000);
    bucket.put("a/b", body_of(&bytes)).await.unwrap();
    assert!(fs::read(root.join("a/b")).unwrap() == bytes);
    assert!(read(&bucket, "a/b").await.unwrap() == bytes);
    assert_eq!(bucket.list("", "").await.unwrap().objects, [ListedObject { name: "a/b".to_owned(), bytes: 600_000 }]);
    let mode = |name| fs::metadata(root.join(name)).unwrap().permissions().mode() & 0o777;
    assert_eq!(["..", "", "a", "a/b"].map(mode), [0o700, 0o700, 0o700, 0o600]);
    bucket.delete("a/b").await.unwrap();
    assert_eq!(bucket.list("", "").await.unwrap(), ListingPage::default());
}

#[tokio::test]
async fn name_cannot_leave_the_root() {
    let directory = tempfile::tempdir().unwrap();
    let bucket = open_directory(&directory.path().join("root"), &Keys::default());
    let absolute = directory.path().join("x");
    for name in ["", "../x", absolute.to_str().unwrap(), "a//b", ".x"] {
        // The call must end although its body does not.
        assert_eq!(bucket.put(name, endless_body(b"")).await.unwrap_err().kind(), ErrorKind::InvalidInput);
        assert_eq!(read(&bucket, name).await.unwrap_err().kind(), ErrorKind::InvalidInput);
        assert_eq!(bucket.delete(name).await.unwrap_err().kind(), ErrorKind::InvalidInput);
    }
}

#[tokio::test]
async fn failed_or_cancelled_put_leaves_no_file() {
    let root = tempfile::tempdir().unwrap();
    let bucket = open_directory(root.path(), &Keys::default());
    let file_count = || fs::read_dir(root.path()).unwrap().count();
    let put = tokio::spawn(bucket.put("a", endless_body(b"start")));
    until("the temporary file exists", || file_count() == 1).await;
    assert_eq!(bucket.list("", "").await.unwrap(), ListingPage::default());
    put.abort();
    until("the temporary file is removed", || file_count() == 0).await;

    // The body is larger than the channel, so the thread has created its file before the failure.
    let error = bucket.put("a", failing_body(&content(1_000_000))).await.unwrap_err();
    assert_eq!(error.to_string(), "the body failed");
    until("the temporary file is removed", || file_count() == 0).await;
}

#[tokio::test]
async fn put_removes_only_stale_temporary_files() {
    let root = tempfile::tempdir().unwrap();
    let files = [(".quorate-upload-old", 25), (".quorate-upload-new", 23), (".other", 25)];
    for (name, hours) in files {
        let modified = SystemTime::now() - Duration::from_secs(hours * 3600);
        File::create(root.path().join(name)).unwrap().set_modified(modified).unwrap();
    }
    open_directory(root.path(), &Keys::default()).put("a", body_of(b"")).await.unwrap();
    assert_eq!(files.map(|(name, _)| root.path().join(name).exists()), [false, true, true]);
}

#[tokio::test]
async fn the_cpu_time_of_an_upload_is_reported_once() {
    let root = tempfile::tempdir().unwrap();
    let bucket = open_directory(root.path(), &Keys::default());
    bucket.put("a", body_of(&content(1_000_000))).await.unwrap();
    assert!(!bucket.take_upload_cpu_time().is_zero());
    read(&bucket, "a").await.unwrap();
    assert!(bucket.take_upload_cpu_time().is_zero());
}
