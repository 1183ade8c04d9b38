//! Finds and reads the pages.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().expect("the workspace is there")
}

pub fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|e| panic!("{path}: {e}"))
}

/// All files below a directory with this extension.
pub fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).expect("a directory of the workspace") {
        let path = entry.expect("it can be read").path();
        if path.is_dir() {
            files.extend(self::files(&path, extension));
        } else if path.extension().is_some_and(|e| e == extension) {
            files.push(path);
        }
    }
    files.sort();
    files
}

/// The README and the book, by their paths in the repository.
pub fn manual() -> BTreeMap<String, String> {
    let book = files(&root().join("docs/src"), "md");
    let book = book.iter().map(|path| path.strip_prefix(root()).expect("below it").to_str().expect("UTF-8"));
    book.chain(["README.md"]).map(|path| (path.to_owned(), read(path))).collect()
}

/// The manual and the pages for contributors.
pub fn pages() -> BTreeMap<String, String> {
    let mut pages = manual();
    pages.extend(["ARCHITECTURE.md", "CONTRIBUTING.md", "CHANGELOG.md"].map(|path| (path.to_owned(), read(path))));
    pages
}

/// Fails with all problems at once, so that one run shows everything that needs correcting.
#[track_caller]
pub fn assert_none(problems: &[String]) {
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}
