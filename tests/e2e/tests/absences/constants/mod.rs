//! A threshold that is a constant is out of the simulator's reach. So each number or duration in the production crates
//! is a knob (`quorate_core::tuning`), or is listed with a reason in a text file of this folder:
//!
//! ```text
//! # The reason, which holds for the lines up to the next empty one.
//! core/src/log/format.rs: BLOCK_BYTES FORMAT_VERSION
//! io/src/tokio: *
//! ```

use std::collections::BTreeSet;
use std::fs;

use super::source::{code_of, without_unit_tests};
use super::{is_test_file, root, sources};

/// The simulator runs none of the command line in `server/src`.
const PRODUCTION: [&str; 4] = ["core/src/", "core/kv/src/", "io/src/", "server/store/src/"];

/// The types of thresholds. A `u8` is a tag or a flag.
const TYPES: [&str; 11] = ["u16", "u32", "u64", "u128", "usize", "i32", "i64", "f32", "f64", "Duration", "Work"];

/// A constant, or with the name `*` all constants below a path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Constant {
    path: String,
    name: String,
}

impl Constant {
    fn covers(&self, other: &Self) -> bool {
        let is_below = other.path.strip_prefix(&self.path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        self == other || (self.name == "*" && is_below)
    }
}

/// The names of the constants in some code whose type mentions a number or a duration.
fn numeric_constants(code: &str) -> Vec<String> {
    let is_word = |character: char| character.is_alphanumeric() || character == '_';
    let mut names = Vec::new();
    for line in code.lines() {
        let Some((before, declaration)) = line.split_once("const ") else { continue };
        let Some((name, rest)) = declaration.split_once(": ") else { continue };
        // This leaves out functions and generic parameters.
        let is_item = before.trim().is_empty() || before.trim().starts_with("pub") && !before.contains('<');
        let type_name = rest.split('=').next().unwrap_or_default();
        let is_numeric = type_name.split(|it| !is_word(it)).any(|word| TYPES.contains(&word) || word == "NonZero");
        if is_item && name.chars().all(is_word) && is_numeric {
            names.push(name.to_owned());
        }
    }
    names
}

fn listed_constants(list: &str) -> Result<Vec<Constant>, String> {
    let mut constants = Vec::new();
    let mut has_reason = false;
    for line in list.lines() {
        if line.is_empty() || line.starts_with('#') {
            has_reason = !line.is_empty();
            continue;
        }
        let (path, names) = line.split_once(": ").ok_or(format!("{line:?} is not `path: NAME NAME`"))?;
        if !has_reason {
            return Err(format!("{line:?} has no reason above it"));
        }
        constants.extend(names.split(' ').map(|name| Constant { path: path.to_owned(), name: name.to_owned() }));
    }
    Ok(constants)
}

#[test]
fn every_threshold_is_a_knob_or_has_a_reason() {
    let mut constants = BTreeSet::new();
    for (path, source) in sources() {
        if PRODUCTION.iter().any(|package| path.starts_with(package)) && !is_test_file(&path) {
            let names = numeric_constants(without_unit_tests(&code_of(&source)));
            constants.extend(names.into_iter().map(|name| Constant { path: path.clone(), name }));
        }
    }
    let mut listed = Vec::new();
    for entry in fs::read_dir(root().join("tests/e2e/tests/absences/constants")).expect("it is this folder") {
        let path = entry.expect("the folder can be read").path();
        if path.extension().is_some_and(|extension| extension == "txt") {
            let list = listed_constants(&fs::read_to_string(&path).expect("it can be read"));
            listed.extend(list.unwrap_or_else(|error| panic!("{}: {error}", path.display())));
        }
    }
    let mut errors = Vec::new();
    for Constant { path, name } in constants.iter().filter(|it| !listed.iter().any(|entry| entry.covers(it))) {
        errors.push(format!("{path}: {name} is neither a knob nor listed with a reason"));
    }
    for Constant { path, name } in listed.iter().filter(|entry| !constants.iter().any(|it| entry.covers(it))) {
        errors.push(format!("{path}: {name} is listed, but there is no such constant"));
    }
    assert!(errors.is_empty(), "see tests/e2e/tests/absences/constants/mod.rs:\n{}", errors.join("\n"));
}

#[test]
fn constants_are_found_by_their_type() {
    let code = "const A: usize = 1;\n    pub(crate) const B: std::time::Duration = X;\nconst C: [u64; 2] = Y;\n\
                const TAG: u8 = 1;\nconst TEXT: &str = u32;\npub const fn f(a: u64) {}\npub fn g<const N: usize>() {}";
    assert_eq!(numeric_constants(code), ["A", "B", "C"]);
}

#[test]
fn listed_constant_needs_a_reason() {
    assert_eq!(listed_constants("# A format.\na.rs: A B\n").map(|list| list.len()), Ok(2));
    assert!(listed_constants("# A format.\na.rs: A\n\nb.rs: B\n").is_err());
}
