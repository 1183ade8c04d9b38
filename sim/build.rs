//! Lists the names of the probes in the production code, for `src/probes.rs`. A probe that no run hits leaves no trace
//! at run time, so only the source can tell that it exists.
#![allow(clippy::disallowed_macros, reason = "a build script talks to cargo on stdout")]

use std::path::{Path, PathBuf};
use std::{env, fs, io};

const PRODUCTION: [&str; 4] = ["../core/src", "../core/kv/src", "../io/src", "../server/store/src"];
/// Its probes are examples and tests of the mechanism.
const EXCEPTION: &str = "../core/src/tuning";

fn main() -> io::Result<()> {
    let mut names = Vec::new();
    for folder in PRODUCTION {
        println!("cargo::rerun-if-changed={folder}");
        collect(Path::new(folder), &mut names)?;
    }
    names.sort();
    let folder = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    fs::write(folder.join("probes.txt"), names.join("\n"))
}

fn collect(path: &Path, names: &mut Vec<String>) -> io::Result<()> {
    if path.is_dir() && path != Path::new(EXCEPTION) {
        for entry in fs::read_dir(path)? {
            collect(&entry?.path(), names)?;
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        for arguments in fs::read_to_string(path)?.split("probe!(").skip(1) {
            let name = arguments.trim_start().strip_prefix('"').and_then(|rest| rest.split_once('"'));
            let (name, _) = name.unwrap_or_else(|| panic!("{}: the name of a probe is not a literal", path.display()));
            names.push(name.to_owned());
        }
    }
    Ok(())
}
