//! Whether strace can be used.

use std::process::{Command, Stdio};

use crate::skip::skip;

/// Whether this machine allows strace. If not, calls [`skip`].
pub fn can_trace() -> bool {
    let probe = Command::new("strace")
        .args(["-D", "-f", "-qq", "-y", "-e", "trace=none", "true"])
        .stdin(Stdio::null())
        .output();
    match probe {
        Ok(output) if output.status.success() && output.stderr.is_empty() => true,
        Ok(output) => {
            skip(format_args!("strace may not trace here: {}", String::from_utf8_lossy(&output.stderr).trim()));
            false
        }
        Err(error) => {
            skip(format_args!("there is no strace here: {error}"));
            false
        }
    }
}
