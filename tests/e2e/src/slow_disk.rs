//! A slow disk for one test: ext4 on a loop device whose writes the kernel throttles.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::skip::skip;

/// The cgroup v1 limit of the root group, which also throttles the kernel's own writes.
const THROTTLE: &str = "/sys/fs/cgroup/blkio/blkio.throttle.write_bps_device";

/// A mounted file system. On drop, it is unmounted and the loop device is detached.
#[derive(Debug)]
pub struct SlowDisk {
    device: String,
    /// The major and minor number of the device.
    major_minor: String,
    path: PathBuf,
}

/// Runs a command. Returns stdout, or stderr as the error.
fn run(line: &[&str]) -> Result<String, String> {
    let output = Command::new(line[0]).args(&line[1..]).output().map_err(|error| format!("{}: {error}", line[0]))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    } else {
        Err(format!("{}: {}", line[0], String::from_utf8_lossy(&output.stderr).trim()))
    }
}

impl SlowDisk {
    /// Creates a disk of `mib` MiB at `path` that writes `mib_per_s` MiB per second. Without the necessary privileges,
    /// calls [`skip`] and returns `None`.
    pub fn mount(path: &Path, mib: u64, mib_per_s: u64) -> Option<Self> {
        match Self::try_mount(path, mib, mib_per_s) {
            Ok(disk) => Some(disk),
            Err(why) => {
                skip(format_args!("there is no slow disk here: {why}"));
                None
            }
        }
    }

    fn try_mount(path: &Path, mib: u64, mib_per_s: u64) -> Result<Self, String> {
        fs::create_dir_all(path).expect("the test's directory is writable");
        let image = path.with_extension("img");
        let at = path.display().to_string();
        let sized = fs::File::create(&image).and_then(|file| file.set_len(mib << 20));
        sized.expect("the test's directory is writable");
        let device = run(&["losetup", "--find", "--show", &image.display().to_string()])?;
        // From here on, dropping `disk` removes the device, whatever fails.
        let mut disk = Self { major_minor: String::new(), device, path: path.to_owned() };
        // The device keeps the file open.
        let _ = fs::remove_file(&image);
        let name = disk.device.trim_start_matches("/dev/").to_owned();
        let numbers = fs::read_to_string(format!("/sys/block/{name}/dev")).map_err(|error| error.to_string())?;
        disk.major_minor = numbers.trim().to_owned();
        run(&["mkfs.ext4", "-q", &disk.device])?;
        run(&["mount", &disk.device, &at])?;
        disk.throttle(mib_per_s << 20).map_err(|error| format!("{THROTTLE}: {error}"))?;
        Ok(disk)
    }

    /// 0 removes the limit.
    fn throttle(&self, bytes_per_s: u64) -> std::io::Result<()> {
        fs::write(THROTTLE, format!("{} {bytes_per_s}", self.major_minor))
    }
}

impl Drop for SlowDisk {
    fn drop(&mut self) {
        // Otherwise the rule would apply to the next disk on the same device.
        let _ = self.throttle(0);
        // A node may still have files open. The kernel then releases the file system and the device when it exits.
        let _ = run(&["umount", "--lazy", &self.path.display().to_string()]);
        let _ = run(&["losetup", "--detach", &self.device]);
    }
}
