//! Every public method of the store's handle has an example in its documentation.

use super::sources;

const HANDLE: [&str; 2] = ["server/store/src/handle/", "server/store/src/client/mod.rs"];

/// Relies on rustfmt: a method's comments and attributes follow an empty line, or the start of its `impl` block.
fn methods_without_example(source: &str) -> Vec<&str> {
    let mut methods = Vec::new();
    let mut is_covered = false;
    for line in source.lines() {
        let is_method = line.starts_with("    pub fn ") || line.starts_with("    pub async fn ");
        if is_method && !is_covered {
            methods.push(line.trim());
        }
        is_covered |= line.starts_with("    /// ```") || line == "    #[doc(hidden)]";
        is_covered &= !line.is_empty();
    }
    methods
}

#[test]
fn every_method_of_the_handle_has_an_example() {
    assert_eq!(methods_without_example("    /// ```\n    pub fn a()\n\n    pub fn b()"), ["pub fn b()"]);
    for (path, source) in sources() {
        if HANDLE.iter().any(|folder| path.starts_with(folder)) {
            assert_eq!(methods_without_example(&source), [""; 0], "{path}");
        }
    }
}
