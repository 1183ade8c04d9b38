//! Checks the README and the book: their commands run, and the tests, files, flags and pages that they name exist.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use e2e::{TestDir, output, quorate};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().expect("the workspace is there")
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|e| panic!("{path}: {e}"))
}

/// All files below a folder with this extension.
fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).expect("a folder of the workspace") {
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

/// The pages, by their paths in the repository.
fn pages() -> BTreeMap<String, String> {
    let top = ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "CHANGELOG.md"].map(str::to_owned);
    let book = files(&root().join("docs/src"), "md");
    let book = book.iter().map(|path| path.strip_prefix(root()).expect("below it").to_str().expect("UTF-8").to_owned());
    top.into_iter().chain(book).map(|path| (path.clone(), read(&path))).collect()
}

/// The text between backticks, outside of code blocks.
fn quoted(page: &str) -> Vec<&str> {
    let mut in_block = false;
    let mut lines = Vec::new();
    for line in page.lines() {
        in_block ^= line.starts_with("```");
        lines.extend(line.split('`').skip(1).step_by(2).filter(|_| !in_block));
    }
    lines
}

#[test]
fn referenced_tests_exist() {
    let page = read("docs/src/concepts/faults.md");
    let folders = ["core", "io", "server", "sim", "tests"].map(|dir| files(&root().join(dir), "rs"));
    let source: String = folders.concat().iter().map(|path| fs::read_to_string(path).expect("it is UTF-8")).collect();
    let is_test = |name: &&str| name.matches('_').count() > 2 && name.chars().all(|c| c == '_' || c.is_alphanumeric());
    let names: BTreeSet<_> = quoted(&page).into_iter().filter(is_test).collect();
    assert!(names.len() > 50, "{names:?}");
    for name in names {
        assert!(
            source.contains(&format!("fn {name}(")),
            "docs/src/concepts/faults.md names a test that does not exist: {name}"
        );
    }
}

#[test]
fn readme_example_matches_the_doctest() {
    let block = |text: &str, start: &str| {
        let (_, rest) = text.split_once(start).unwrap_or_else(|| panic!("no {start:?}"));
        rest.split_once("```").expect("a block ends").0.trim_end().to_owned()
    };
    let crate_doc: Vec<String> = read("io/src/lib.rs")
        .lines()
        .map_while(|line| line.strip_prefix("//!"))
        .map(|line| line.strip_prefix(' ').unwrap_or(line).to_owned())
        .collect();
    let tested = block(&crate_doc.join("\n"), "\n\n```\n");
    let quoted = block(&read("README.md"), "```rust\n");
    assert!(tested == quoted, "io/src/lib.rs says\n{tested}\n\nREADME.md says\n{quoted}");
}

#[test]
fn flag_reference_matches_the_help() {
    let help = quorate().arg("--help").output().expect("the binary runs");
    let help = String::from_utf8(help.stdout).expect("UTF-8");
    let flag = |line: &str| line.split_whitespace().find(|word| word.starts_with("--")).map(str::to_owned);
    let mut actual: Vec<String> =
        help.lines().filter(|line| line.trim_start().starts_with('-')).filter_map(flag).collect();
    actual.retain(|flag| flag != "--help" && flag != "--version");
    let listed =
        |line: &str| line.strip_prefix("| `--").map(|rest| format!("--{}", rest.split('`').next().unwrap_or(rest)));
    let listed: Vec<String> = read("docs/src/reference/flags.md").lines().filter_map(listed).collect();
    assert_eq!(listed, actual);
}

/// The anchors of a page, as mdBook and GitHub derive them from its headings.
fn anchors(page: &str) -> BTreeSet<String> {
    let headings = page.lines().filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| {
        let text = heading.trim_start_matches('#').trim().to_lowercase();
        let kept = text.chars().filter(|c| c.is_alphanumeric() || [' ', '-', '_'].contains(c));
        kept.map(|c| if c == ' ' { '-' } else { c }).collect()
    };
    headings.map(anchor).collect()
}

#[test]
fn links_resolve_and_the_summary_lists_every_page() {
    let pages = pages();
    for (path, page) in &pages {
        for link in page.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if link.contains("://") {
                continue;
            }
            let (file, anchor) = link.split_once('#').map_or((link, None), |(file, anchor)| (file, Some(anchor)));
            let dir = root().join(path).parent().expect("it is in a folder").to_owned();
            let target = if file.is_empty() { root().join(path) } else { dir.join(file) };
            assert!(target.exists(), "{path} links to {link}, which is not there");
            if let Some(anchor) = anchor {
                let actual = anchors(&fs::read_to_string(&target).expect("a page"));
                assert!(actual.contains(anchor), "{path} links to {link}; that page has {actual:?}");
            }
            let is_book = path.starts_with("docs/");
            assert!(
                !is_book || target.canonicalize().is_ok_and(|to| to.starts_with(root().join("docs/src"))),
                "{path}: {link}"
            );
        }
    }
    let summary = &pages["docs/src/SUMMARY.md"];
    for path in pages.keys().filter_map(|path| path.strip_prefix("docs/src/")).filter(|path| *path != "SUMMARY.md") {
        assert!(summary.contains(&format!("({path})")), "the summary lacks {path}");
    }
}

#[test]
fn referenced_source_files_exist() {
    for (path, page) in pages() {
        let is_source = |name: &&str| {
            let top = name.split('/').next().expect("one at least");
            ["core", "io", "server", "sim", "tests", "fuzz", "deploy", "docs"].contains(&top)
                && name.contains('/')
                && !name.contains(|c: char| [' ', '<', '*', '…', '`'].contains(&c))
        };
        for name in quoted(&page).into_iter().filter(is_source) {
            assert!(root().join(name).exists(), "{path} names {name}, which is not there");
        }
    }
}

/// The separator between the outputs of two commands.
const BOUNDARY: &str = "-- next --";

/// Returns the pages' commands as a script, and the expected output of the commands in `console` blocks.
fn script(pages: &[&str]) -> (String, Vec<(String, String)>) {
    let (mut script, mut expected) = (String::new(), Vec::<(String, String)>::new());
    let mut block = None;
    for line in pages.iter().flat_map(|page| page.lines()) {
        match (block, line.strip_prefix("```")) {
            (None, Some(language)) => {
                block = Some(language);
                script += if language == "sh" { "{\n" } else { "" };
            }
            (Some(language), Some(_)) => {
                block = None;
                // Only the output of `console` blocks is compared.
                script += if language == "sh" { "} >&2\n" } else { "" };
            }
            (Some("sh"), None) => script += &format!("{line}\n"),
            (Some("console"), None) => match line.strip_prefix("$ ") {
                Some(command) => {
                    script += &format!("echo; echo '{BOUNDARY}'; {command}\n");
                    expected.push((command.to_owned(), String::new()));
                }
                None => expected.last_mut().expect("a command comes first").1 += &format!("{line}\n"),
            },
            _ => {}
        }
    }
    (script + &format!("echo; echo '{BOUNDARY}'\n"), expected)
}

/// Sets up what the documented commands expect on a reader's machine. `cargo` builds nothing: the binary exists.
const PRELUDE: &str = "
set -euo pipefail
ip link set lo up
cargo() {
  if [ \"$*\" = 'run --release' ]; then
    quorate 2> node.log &
    until curl -sf localhost:8080/readyz > /dev/null; do sleep 0.05; done
  fi
}
";

/// Runs the pages' commands in order, in a private directory and network namespace, where every port is free.
fn run(test: &str, pages: &[&str]) {
    let directory = TestDir::new(test);
    let binary = quorate();
    for link in ["bin/quorate", "target/release/quorate"] {
        let link = directory.path().join(link);
        fs::create_dir_all(link.parent().expect("it has one")).expect("the test's directory is writable");
        symlink(binary.get_program(), link).expect("the test's directory is writable");
    }
    // When the first process of a PID namespace exits, the kernel kills all the others.
    let namespaces = ["--net", "--pid", "--mount-proc", "--fork", "--kill-child"];
    if !Command::new("unshare").args(namespaces).arg("true").status().is_ok_and(|status| status.success()) {
        return e2e::skip("cannot create a network namespace, which needs root and `unshare`");
    }
    let (commands, expected) = script(pages);
    let script = [PRELUDE, &commands].concat();
    let path = format!("{}:{}", directory.path().join("bin").display(), std::env::var("PATH").unwrap_or_default());
    let mut bash = Command::new("unshare");
    bash.args(namespaces).args(["bash", "-c", &script]).env("PATH", path);
    bash.current_dir(directory.path());
    let Output { status, stdout, stderr } = output(bash);
    let (stdout, stderr) = (String::from_utf8_lossy(&stdout), String::from_utf8_lossy(&stderr));
    assert!(status.success(), "{status}\n{stdout}\n{stderr}");
    let boundary = format!("\n{BOUNDARY}\n");
    let printed = stdout.split(&boundary).skip(1);
    for ((command, expected), printed) in expected.iter().zip(printed) {
        assert_eq!(printed.trim_end(), expected.trim_end(), "{command}");
    }
}

#[test]
fn readme_commands_work_as_documented() {
    let readme = read("README.md");
    run("docs-readme", &[&readme]);
}

#[test]
fn guide_commands_work_as_documented() {
    run("docs-guide", &[&read("docs/src/tutorials/server.md")]);
}

#[test]
fn cli_examples_work_as_documented() {
    run("docs-cli", &["```sh\ncargo run --release\n```", &read("docs/src/reference/cli.md")]);
}

#[test]
fn operations_commands_work_as_documented() {
    let guide = read("docs/src/tutorials/server.md");
    let (_, three) = guide.split_once("## Three nodes on one host").expect("the section is there");
    // Leave out the part that kills a node.
    let (three, _) = three.split_once("Now kill the leader").expect("it follows");
    let members = read("docs/src/how-to/members.md");
    let backup = read("docs/src/how-to/backup.md");
    run("docs-operations", &[three, &members, &backup]);
}

#[test]
fn readme_cluster_gets_tls_with_two_more_lines() {
    let readme = read("README.md");
    let between = |start: &str, end: &str| {
        readme.split_once(start).and_then(|(_, rest)| rest.split_once(end)).unwrap_or_else(|| panic!("no {start:?}")).0
    };
    let three = between("## Three nodes", "### With TLS").replace(" localhost:", " https://localhost:");
    let two = between("for each other:\n\n```text\n", "```");
    assert_eq!(two.lines().count(), 2);
    let login =
        "QUORATE_PASSWORD=secret quorate auth enable --api localhost:8081\nquorate get color --api localhost:8082";
    run("docs-readme-tls", &["```sh", two, "```", &three, "```sh", login, "```"]);
}

#[test]
fn tls_commands_work_as_documented() {
    run("docs-tls", &[&read("docs/src/how-to/tls.md")]);
}
