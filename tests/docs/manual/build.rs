//! Joins the Rust blocks of each page into one file, which the tests include.

use std::path::PathBuf;
use std::{env, fs};

const PAGES: [&str; 4] =
    ["how-to/connect.md", "tutorials/embedded-store.md", "tutorials/state-machine.md", "how-to/recipes.md"];

fn main() {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    for page in PAGES.map(|page| PathBuf::from("../../../docs/src").join(page)) {
        println!("cargo::rerun-if-changed={}", page.display());
        let text = fs::read_to_string(&page).expect("the page exists");
        let blocks = text.split("```rust\n").skip(1).map(|rest| rest.split_once("```").expect("a block ends").0);
        let file = out.join(page.file_name().expect("it has one")).with_extension("rs");
        fs::write(file, String::from_iter(blocks)).expect("cargo's directory is writable");
    }
}
