//! Lists the files below a directory in the byte order of their relative paths, with memory for one page.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use crate::platform::bucket::{ListedObject, ListingPage};
use crate::tokio::bucket::blocking::is_hidden;
use crate::tokio::bucket::cancellation::Cancellation;

pub(super) fn list(
    root: &Path,
    prefix: &str,
    after: &str,
    page_objects: usize,
    cancellation: &Cancellation,
) -> io::Result<ListingPage> {
    let mut after = after.to_owned();
    loop {
        let mut names = first_names(root, prefix, &after, page_objects + 1, cancellation)?;
        let is_truncated = names.len() > page_objects;
        if is_truncated {
            names.pop_last();
        }
        let mut objects = Vec::with_capacity(names.len());
        for name in names {
            cancellation.check()?;
            after.clone_from(&name);
            if let Some(metadata) = if_exists(fs::metadata(root.join(&name)))? {
                objects.push(ListedObject { name, bytes: metadata.len() });
            }
        }
        // A truncated page must not be empty, even if all its files were deleted meanwhile.
        if !is_truncated || !objects.is_empty() {
            return Ok(ListingPage { objects, is_truncated });
        }
    }
}

/// The `count` smallest names that match.
fn first_names(
    root: &Path,
    prefix: &str,
    after: &str,
    count: usize,
    cancellation: &Cancellation,
) -> io::Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    // Relative paths that end with a slash, or the empty path of the root.
    let mut directories = BTreeSet::from([String::new()]);
    while let Some(directory) = directories.pop_first() {
        if is_beyond(&names, count, &directory) {
            break;
        }
        let with_name = |error: io::Error| io::Error::new(error.kind(), format!("./{directory}: {error}"));
        let Some(entries) = if_exists(fs::read_dir(root.join(&directory))).map_err(with_name)? else { continue };
        for entry in entries {
            cancellation.check()?;
            let entry = entry?;
            let Ok(file_name) = entry.file_name().into_string() else { continue };
            if is_hidden(&file_name) {
                continue;
            }
            let Some(file_type) = if_exists(followed_type(&entry))? else { continue };
            let mut name = format!("{directory}{file_name}");
            if file_type.is_dir() {
                name.push('/');
                if can_contain_match(&name, prefix, after) {
                    directories.insert(name);
                }
            } else if file_type.is_file() && name.starts_with(prefix) && name.as_str() > after {
                if !is_beyond(&names, count, &name) {
                    names.insert(name);
                }
                if names.len() > count {
                    names.pop_last();
                }
            }
        }
    }
    Ok(names)
}

/// Whether `names` is full, and everything that starts with `name` comes after it.
fn is_beyond(names: &BTreeSet<String>, count: usize, name: &str) -> bool {
    names.len() == count && names.last().is_some_and(|last| name > last.as_str())
}

fn can_contain_match(directory: &str, prefix: &str, after: &str) -> bool {
    let can_match_prefix = directory.starts_with(prefix) || prefix.starts_with(directory);
    let can_follow = directory > after || after.starts_with(directory);
    can_match_prefix && can_follow
}

/// Follows a symbolic link, as `get` does. Other entries need no system call.
fn followed_type(entry: &fs::DirEntry) -> io::Result<fs::FileType> {
    let file_type = entry.file_type()?;
    if file_type.is_symlink() { Ok(fs::metadata(entry.path())?.file_type()) } else { Ok(file_type) }
}

fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_agree_with_a_filter_over_all_names() {
        // `-` and `.` sort before `/`, and `0` after it.
        let names = ["a-b", "a.b/c", "a/b/c", "a/b0", "a/c", "a0", "b/a", "b/b", "c"];
        let root = tempfile::tempdir().unwrap();
        for name in names.iter().chain(&[".hidden", "a/.hidden/x", "lost+found/x"]) {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, name).unwrap();
        }
        fs::create_dir(root.path().join("a/empty")).unwrap();
        let bounds = ["", "a", "a/", "a/b", "a/b/", "a/b/c", "a0", "b/", "b/a", "z", "../"];
        for prefix in bounds {
            for after in bounds {
                let expected = Vec::from_iter(names.into_iter().filter(|it| it.starts_with(prefix) && *it > after));
                for size in [1, 2, 100] {
                    let page = list(root.path(), prefix, after, size, &Cancellation::default()).unwrap();
                    let listed = Vec::from_iter(page.objects.iter().map(|object| object.name.as_str()));
                    assert_eq!(listed, expected[..size.min(expected.len())], "{prefix:?} {after:?}");
                    assert_eq!(page.is_truncated, expected.len() > size);
                    assert!(page.objects.iter().all(|object| object.bytes == object.name.len() as u64));
                }
            }
        }
    }

    #[test]
    fn directories_that_cannot_match_are_skipped() {
        assert!(can_contain_match("a/", "a/log/", "a/log/5"));
        assert!(!can_contain_match("a/base/", "a/log/", ""));
        assert!(!can_contain_match("a/base/", "a/", "a/info"));
    }
}
