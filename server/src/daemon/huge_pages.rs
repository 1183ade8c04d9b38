//! Transparent huge pages save TLB misses and page faults, and add some tens of MB to the resident memory. So a process
//! uses them only once it is large, and only if memory is plentiful.

use std::time::Duration;

use rustix::thread::disable_transparent_huge_pages;

/// Huge pages need a memory limit above this, and this much anonymous resident memory.
const LIMIT_BYTES_MIN: u64 = 4 << 30;
const RESIDENT_KIB_MIN: u64 = 192 << 10;
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Disables huge pages for this process. Returns the task that enables them later.
pub(crate) fn defer(limit_bytes: u64) -> impl Future<Output = ()> {
    let was_enabled = rustix::thread::transparent_huge_pages_are_disabled() == Ok(false);
    // If this fails, huge pages stay enabled.
    let is_deferred = disable_transparent_huge_pages(true).is_ok() && was_enabled && limit_bytes > LIMIT_BYTES_MIN;
    async move {
        while is_deferred
            && let Some(kib) = std::fs::read_to_string("/proc/self/status").ok().as_deref().and_then(anonymous_kib)
        {
            if kib >= RESIDENT_KIB_MIN {
                let _ = disable_transparent_huge_pages(false);
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn anonymous_kib(status: &str) -> Option<u64> {
    status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?.split_whitespace().next()?.parse().ok()
}

#[test]
fn the_status_of_this_process_has_its_anonymous_memory() {
    assert_eq!(anonymous_kib("VmRSS:\t  900 kB\nRssAnon:\t  700 kB\n"), Some(700));
    assert!(anonymous_kib(&std::fs::read_to_string("/proc/self/status").expect("Linux has it")) > Some(0));
}
