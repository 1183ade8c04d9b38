//! Checks that the files, flags and pages that the documentation names exist.

use std::collections::BTreeSet;
use std::fs;

use e2e::quorate;

use super::markdown::code_spans;
use super::pages::{assert_none, pages, read, root};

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

fn check_link(path: &str, link: &str) -> Result<(), String> {
    let (file, anchor) = link.split_once('#').map_or((link, None), |(file, anchor)| (file, Some(anchor)));
    let page = root().join(path);
    let target = if file.is_empty() { page } else { page.with_file_name(file) };
    let target = target.canonicalize().map_err(|_| "which is not there")?;
    if path.starts_with("docs/") && !target.starts_with(root().join("docs/src")) {
        return Err("which is outside the book".to_owned());
    }
    let Some(anchor) = anchor else { return Ok(()) };
    let actual = anchors(&fs::read_to_string(&target).expect("a page"));
    if actual.contains(anchor) { Ok(()) } else { Err(format!("but that page has {actual:?}")) }
}

#[test]
fn links_resolve_and_the_summary_lists_every_page() {
    let pages = pages();
    let mut problems = Vec::new();
    for (path, page) in &pages {
        let links = page.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            problems.extend(check_link(path, link).err().map(|why| format!("{path} links to {link}, {why}")));
        }
    }
    let summary = &pages["docs/src/SUMMARY.md"];
    for path in pages.keys().filter_map(|path| path.strip_prefix("docs/src/")).filter(|path| *path != "SUMMARY.md") {
        if !summary.contains(&format!("({path})")) {
            problems.push(format!("the summary lacks {path}"));
        }
    }
    assert_none(&problems);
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
        for name in code_spans(&page).iter().map(String::as_str).filter(is_source) {
            assert!(root().join(name).exists(), "{path} names {name}, which is not there");
        }
    }
}

#[test]
fn every_alert_is_listed() {
    let rules = read("deploy/monitoring/alerts.yml");
    let page = read("docs/src/how-to/monitoring.md");
    let alerts: Vec<_> = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    let missing: Vec<_> = alerts.iter().filter(|alert| !page.contains(&format!("`{alert}`"))).collect();
    assert!(!alerts.is_empty() && missing.is_empty(), "monitoring.md lacks {missing:?}");
}
