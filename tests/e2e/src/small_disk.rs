//! A small disk for one test, in a private mount namespace. However the namespace ends, the kernel then removes the
//! mount and its loop device.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;

use rustix::fs::statvfs;
use rustix::process::geteuid;

use crate::random::Random;
use crate::skip::skip;

/// The content of a ballast file.
static INCOMPRESSIBLE_MIB: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut random = Random::new(1);
    (0..1 << 17).flat_map(|_| random.number().to_le_bytes()).collect()
});

/// The file system on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystem {
    /// In memory.
    Tmpfs,
    /// On a loop device. Cannot preallocate space.
    Ext3,
    /// On a loop device.
    Ext4,
    /// On a loop device.
    Xfs,
    /// On a loop device. Copy-on-write.
    Btrfs,
    /// Btrfs with compression.
    BtrfsCompressed,
}

impl FileSystem {
    fn name(self) -> &'static str {
        match self {
            Self::Tmpfs => "tmpfs",
            Self::Ext3 => "ext3",
            Self::Ext4 => "ext4",
            Self::Xfs => "xfs",
            Self::Btrfs | Self::BtrfsCompressed => "btrfs",
        }
    }

    fn options(self) -> &'static str {
        if self == Self::BtrfsCompressed { "loop,compress-force=zstd" } else { "loop" }
    }
}

/// Creates a file system of type `$3` and size `$2` MiB, and mounts it at `$1`. `$4` has the options of a loop mount.
const MOUNT: &str = r#"
set -e
if [ "$3" = tmpfs ]; then
    mount -t tmpfs -o size="$2m" quorate-test "$1"
else
    truncate -s "$2M" "$1.img"
    "mkfs.$3" -q "$1.img" >&2
    mount -o "$4" "$1.img" "$1"
fi
echo mounted
exec cat
"#;

/// A mounted file system, visible only to processes started by [`SmallDisk::command`]. Unmounted on drop.
#[derive(Debug)]
pub struct SmallDisk {
    /// The process that keeps the namespace alive until its stdin is closed.
    holder: Child,
    path: PathBuf,
}

impl SmallDisk {
    /// Creates a disk of `mib` MiB at `path`. Without the privilege to mount or the file system's tools, calls [`skip`]
    /// and returns `None`.
    pub fn mount(path: &Path, kind: FileSystem, mib: u64) -> Option<Self> {
        fs::create_dir_all(path).expect("the test's directory is writable");
        let mut command = Command::new("unshare");
        command.arg("--mount");
        if !geteuid().is_root() {
            command.arg("--map-root-user");
        }
        command.args(["sh", "-c", MOUNT, "sh"]).arg(path).args([&mib.to_string(), kind.name(), kind.options()]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut holder = match command.spawn() {
            Ok(holder) => holder,
            Err(error) => {
                skip(format_args!("there is no unshare here: {error}"));
                return None;
            }
        };
        let mut line = String::new();
        let stdout = holder.stdout.as_mut().expect("it is piped");
        BufReader::new(stdout).read_line(&mut line).expect("the holder prints a line or exits");
        if line.trim() == "mounted" {
            return Some(Self { holder, path: path.to_owned() });
        }
        let output = holder.wait_with_output().expect("it is our child");
        let why = String::from_utf8_lossy(&output.stderr);
        skip(format_args!("{} cannot be mounted here: {}", kind.name(), why.lines().last().unwrap_or_default()));
        None
    }

    /// A command that runs `program` in the namespace of the disk.
    pub fn command(&self, program: &Command) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--mount", "--target", &self.holder.id().to_string()]);
        if !geteuid().is_root() {
            command.args(["--user", "--preserve-credentials"]);
        }
        command.arg("--").arg(program.get_program()).args(program.get_args());
        for (name, value) in program.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        command
    }

    /// The path at which this process reaches the disk.
    pub fn path(&self) -> PathBuf {
        let inside = self.path.strip_prefix("/").expect("the test's directory is absolute");
        PathBuf::from(format!("/proc/{}/root", self.holder.id())).join(inside)
    }

    /// Fills the disk completely with a ballast file.
    pub fn fill(&self) {
        self.occupy(u64::MAX);
    }

    /// Fills the disk with the ballast file until only `mib` MiB are free.
    pub fn fill_leaving(&self, mib: u64) {
        // Truncate the file first, so that its space counts as free.
        drop(fs::File::create(self.path().join("ballast")).expect("a name fits"));
        let free = statvfs(self.path()).expect("it is mounted");
        self.occupy(((free.f_bavail * free.f_frsize) >> 20).saturating_sub(mib));
    }

    /// Creates the ballast file with at most `mib` MiB.
    pub fn occupy(&self, mib: u64) {
        let mut file = fs::File::create(self.path().join("ballast")).expect("a name fits");
        let is_full = (0..mib).any(|_| file.write_all(&INCOMPRESSIBLE_MIB).is_err());
        while is_full && file.write_all(&INCOMPRESSIBLE_MIB[..4096]).is_ok() {}
        // Some file systems allocate the blocks only when the data is written back.
        let _ = file.sync_all();
    }

    /// Removes the ballast file.
    pub fn free(&self) {
        fs::remove_file(self.path().join("ballast")).expect("it was filled");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(self.holder.stdin.take());
        // The holder exits at EOF. Kill it in case it does not.
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}
