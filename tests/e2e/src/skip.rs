//! Tests that need a tool or a privilege which this machine may lack.

use std::fmt::Display;
use std::io::Write;
use std::thread;

/// Reports that the calling test cannot run here. The caller then returns.
///
/// # Panics
/// If `CI=true`: in CI, a test that did not run must not pass.
#[track_caller]
pub fn skip(reason: impl Display) {
    assert!(!std::env::var("CI").is_ok_and(|ci| ci == "true"), "with CI=true no test may be skipped: {reason}");
    let line = format!("\nNOT RUN: {}: {reason}\n", thread::current().name().unwrap_or("a test"));
    // Unlike `eprintln!`, this is not captured by the test harness, which hides the output of tests that pass.
    let _ = std::io::stderr().write_all(line.as_bytes());
}
