//! A small disk for one test, in a mount namespace that the test creates. When the namespace ends, for whatever reason, the
//! kernel removes the mount and its loop device.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::fs::statvfs;
use rustix::process::geteuid;

use crate::random::Random;
use crate::skip::skip;

/// The file system on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystem {
    /// In memory.
    Tmpfs,
    /// In a file, on a loop device. It cannot reserve space.
    Ext3,
    /// In a file, on a loop device.
    Ext4,
    /// In a file, on a loop device.
    Xfs,
    /// In a file, on a loop device. It copies on write.
    Btrfs,
    /// The same, and it compresses.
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

/// Makes the file system `$3` of `$2` MiB and mounts it at `$1`, with the options `$4` if it is in a file.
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

/// A mounted file system. Only processes started by [`SmallDisk::command`] see it; dropping it unmounts it.
#[derive(Debug)]
pub struct SmallDisk {
    /// The process that keeps the namespace alive. It ends when its stdin is closed.
    holder: Child,
    path: PathBuf,
}

impl SmallDisk {
    /// Creates a disk of `mib` MiB at `path`. If this user may not mount it, or if the tools of the file system are
    /// missing, calls [`skip`] and returns `None`.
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
        BufReader::new(stdout).read_line(&mut line).expect("the holder says something or ends");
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

    /// The path of the disk for this process.
    pub fn path(&self) -> PathBuf {
        let inside = self.path.strip_prefix("/").expect("the test's directory is absolute");
        PathBuf::from(format!("/proc/{}/root", self.holder.id())).join(inside)
    }

    /// Fills the disk to the last byte with a useless file.
    pub fn fill(&self) {
        self.occupy(u64::MAX);
    }

    /// Fills the disk with that file until only `mib` MiB are free.
    pub fn fill_leaving(&self, mib: u64) {
        // What the file had is free once it is empty.
        drop(fs::File::create(self.path().join("ballast")).expect("a name fits"));
        let free = statvfs(self.path()).expect("it is mounted");
        self.occupy(((free.f_bavail * free.f_frsize) >> 20).saturating_sub(mib));
    }

    /// Creates that file with at most `mib` MiB.
    pub fn occupy(&self, mib: u64) {
        let mut file = fs::File::create(self.path().join("ballast")).expect("a name fits");
        // Nothing that a file system could compress.
        let mut random = Random::new(1);
        let bytes: Vec<u8> = (0..1 << 17).flat_map(|_| random.number().to_le_bytes()).collect();
        let is_full = (0..mib).any(|_| file.write_all(&bytes).is_err());
        while is_full && file.write_all(&bytes[..4096]).is_ok() {}
        // Some file systems allocate the blocks only when the data is written back.
        let _ = file.sync_all();
    }

    /// Removes that file.
    pub fn free(&self) {
        fs::remove_file(self.path().join("ballast")).expect("it was filled");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(self.holder.stdin.take());
        // It ends at the end of its input. If not, it is killed.
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}
