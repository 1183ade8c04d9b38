//! Checks that every fenced block of the manual is accounted for, by the rules in the parent module.

use std::fs;

use serde_json::Value;

use super::markdown::{Block, Marker, blocks};
use super::pages::{assert_none, manual, root};
use super::shell::is_runnable;

/// The pages whose Rust blocks the package `tests/docs/manual` compiles and runs.
const RUST_PAGES: [&str; 4] = [
    "docs/src/how-to/connect.md",
    "docs/src/tutorials/embedded-store.md",
    "docs/src/tutorials/state-machine.md",
    "docs/src/how-to/recipes.md",
];

/// The words that reveal a command in a `text` block.
const COMMANDS: &str = "$ apt cargo cd curl docker etcdctl etcdutl export git journalctl jq kubectl make mdbook mkdir \
    openssl quorate rustup sim sudo systemctl";

/// `tested` counts the page's blocks that a script tests.
fn check(path: &str, block: &Block, tested: &mut usize) -> Result<(), String> {
    let read = |file: &str| fs::read_to_string(root().join(file)).map_err(|error| format!("{file}: {error}"));
    let attributes: Vec<&str> = block.language.split(',').collect();
    if attributes[0] == "json" {
        check_json(&block.text)?;
    }
    match (&block.marker, attributes[0]) {
        (Some(Marker::TestedBy(script)), _) => {
            *tested += 1;
            let name = format!("{} {tested}", path.trim_start_matches("docs/src/"));
            read(script)?.contains(&name).then_some(()).ok_or_else(|| format!("{script} does not run `block {name}`"))
        }
        (Some(Marker::From(file)), _) if is_excerpt(&block.text, &read(file)?) => Ok(()),
        (Some(Marker::From(file)), _) => Err(format!("it is not a verbatim part of {file}")),
        _ if is_runnable(block) => Ok(()),
        (None, "json") => Ok(()),
        (None, "rust") if RUST_PAGES.contains(&path) && !attributes.contains(&"ignore") => Ok(()),
        (None, "text") => match block.text.lines().find(|line| is_command(line)) {
            Some(line) => Err(format!("a command belongs in an `sh` block: {line}")),
            None => Ok(()),
        },
        _ => Err(format!("nothing tests this `{}` block", block.language)),
    }
}

fn check_json(text: &str) -> Result<(), String> {
    let parse = |text: &str| serde_json::from_str::<Value>(text).map(drop);
    parse(text).or_else(|error| text.lines().try_for_each(parse).map_err(|_| format!("invalid JSON: {error}")))
}

/// Whether `text` is consecutive lines of `file`, where they may all be indented or in a doc comment.
fn is_excerpt(text: &str, file: &str) -> bool {
    let text: Vec<_> = text.lines().collect();
    let file: Vec<_> = file.lines().collect();
    let matches = |window: &[&str]| {
        let margin = window[0].strip_suffix(text[0]).filter(|margin| ["", "//!", "///"].contains(&margin.trim()));
        let is_same = |margin| window.iter().zip(&text).all(|(a, b)| *a == format!("{margin}{b}").trim_end());
        margin.is_some_and(is_same)
    };
    !text.is_empty() && file.windows(text.len()).any(matches)
}

fn is_command(line: &str) -> bool {
    let is_variable = |word: &&str| word.find('=').is_some_and(|at| at > 0);
    let Some(word) = line.split_whitespace().find(|word| !is_variable(word)) else { return false };
    word.starts_with("./") || COMMANDS.split(' ').any(|command| word.rsplit('/').next() == Some(command))
}

#[test]
fn every_block_is_accounted_for() {
    let mut problems = Vec::new();
    for (path, page) in manual() {
        let mut tested = 0;
        for block in blocks(&page) {
            problems.extend(check(&path, &block, &mut tested).err().map(|why| format!("{path}:{}: {why}", block.line)));
        }
    }
    assert_none(&problems);
}

#[test]
fn untested_blocks_are_rejected() {
    let is_accepted = |(marker, language, text): (&str, &str, &str)| {
        check("README.md", &blocks(&format!("<!-- {marker} -->\n```{language}\n{text}\n```"))[0], &mut 0).is_ok()
    };
    for block in [
        ("", "", "quorate ready"),
        ("", "bash", "quorate ready"),
        ("", "rust", "fn main() {}"),
        ("", "yaml", "a: 1"),
        ("", "json", "{\"a\": …}"),
        ("", "text", "output\n  A=1 target/release/quorate ready"),
        ("tested by: tests/missing", "sh", "true"),
        ("tested by: tests/docs/embedding/run", "sh", "true"),
        ("from: tests/e2e/Cargo.toml", "toml", "[package]\nname = \"other\""),
        ("sent to: POST /txn", "yaml", "a: 1"),
    ] {
        assert!(!is_accepted(block), "{block:?}");
    }
    assert!(is_accepted(("from: tests/e2e/Cargo.toml", "toml", "[package]\nname = \"e2e-tests\"")));
}
