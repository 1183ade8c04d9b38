//! Detects the memory available to this process.

use std::fs::read_to_string;
use std::path::Path;

use super::LIMIT_MIB_MIN;

/// The limit on a system that does not report one.
const FALLBACK_BYTES: u64 = 4 << 30;

/// The cgroup's limit, or else half of the host's memory: the page cache and other processes need the rest.
pub fn default_limit() -> u64 {
    detect_limit(Path::new("/")).unwrap_or(FALLBACK_BYTES).max(LIMIT_MIB_MIN << 20)
}

fn detect_limit(root: &Path) -> Option<u64> {
    let info = read_to_string(root.join("proc/meminfo")).ok()?;
    let total = info.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let total = total.trim().strip_suffix(" kB")?.parse::<u64>().ok()? << 10;
    Some(cgroup_limit(root).filter(|limit| *limit < total).unwrap_or(total / 2))
}

/// The lowest limit of the cgroup and its ancestors, for cgroup v2 or v1.
fn cgroup_limit(root: &Path) -> Option<u64> {
    let groups = read_to_string(root.join("proc/self/cgroup")).ok()?;
    let limits = groups.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (mount, limit): (_, fn(&Path) -> _) = match controllers {
            "" => ("sys/fs/cgroup", v2_limit),
            _ if controllers.split(',').any(|name| name == "memory") => ("sys/fs/cgroup/memory", v1_limit),
            _ => return None,
        };
        let groups = Path::new(path.trim_start_matches('/')).ancestors();
        groups.filter_map(|group| limit(&root.join(mount).join(group))).min()
    });
    limits.min()
}

/// Above `memory.high`, the kernel throttles the process until it hardly runs.
fn v2_limit(group: &Path) -> Option<u64> {
    ["memory.max", "memory.high"].into_iter().filter_map(|file| read_number(&group.join(file))).min()
}

/// The hierarchical limit includes the ancestors that a container cannot see.
fn v1_limit(group: &Path) -> Option<u64> {
    let stat = read_to_string(group.join("memory.stat")).unwrap_or_default();
    let inherited = stat.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit ")?.parse().ok());
    [read_number(&group.join("memory.limit_in_bytes")), inherited].into_iter().flatten().min()
}

fn read_number(file: &Path) -> Option<u64> {
    read_to_string(file).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_is_lowest_cgroup_limit_or_half_of_host_memory() {
        let root = tempfile::tempdir().expect("a directory");
        let set = |file: &str, text: &str| {
            let path = root.path().join(file);
            std::fs::create_dir_all(path.parent().expect("it is below the root")).expect("it can be made");
            std::fs::write(path, text).expect("it can be written");
            detect_limit(root.path())
        };
        assert_eq!(set("proc/meminfo", "MemTotal:        8388608 kB\nMemFree: 1 kB\n"), Some(4 << 30));
        assert_eq!(set("proc/self/cgroup", "4:cpu,memory:/old\n0::/pods/a\n"), Some(4 << 30));
        assert_eq!(set("sys/fs/cgroup/pods/a/memory.max", "max\n"), Some(4 << 30));
        assert_eq!(set("sys/fs/cgroup/memory/old/memory.limit_in_bytes", "9223372036854771712\n"), Some(4 << 30));
        assert_eq!(set("sys/fs/cgroup/pods/memory.max", "6442450944\n"), Some(6 << 30));
        assert_eq!(set("sys/fs/cgroup/memory/memory.limit_in_bytes", "1073741824\n"), Some(1 << 30));
        assert_eq!(set("sys/fs/cgroup/pods/a/memory.high", "max\n"), Some(1 << 30));
        assert_eq!(set("sys/fs/cgroup/pods/memory.high", "805306368\n"), Some(768 << 20));
        let stat = "cache 4096\nhierarchical_memsw_limit 4096\nhierarchical_memory_limit 536870912\ntotal_cache 0\n";
        assert_eq!(set("sys/fs/cgroup/memory/memory.stat", stat), Some(512 << 20));
    }
}
