//! The `--help` and `--version` output of the etcd dialect.

use std::env::consts::{ARCH, OS};

use clap::{Arg, Command};

use super::flags::{EtcdFlag, FlagSupport};
use crate::config::ETCD_VERSION;

const HEADER: &str = "\
A Quorate node with the flags of etcd 3.4 to 3.7.

Usage: quorate --dialect etcd [FLAGS]
       etcd [FLAGS]    (this binary under that name)

Every flag is also a variable: --data-dir is ETCD_DATA_DIR. A name may begin with experimental-.
The data is in ./<name>.etcd unless --data-dir is set.
";

/// Lists etcd's flags grouped by support, then the native flags of `own`.
pub(super) fn usage(own: &Command) -> String {
    let mut text = HEADER.to_owned();
    let mut last = None;
    for EtcdFlag { name, default, support } in EtcdFlag::all() {
        if last.replace(support) != Some(support) {
            text += &match support {
                FlagSupport::Supported => "\nSupported:\n".to_owned(),
                FlagSupport::Ignored(why) => format!("\nIgnored ({why}):\n"),
                FlagSupport::Rejected(why) => format!("\nRejected, except for the default ({why}):\n"),
            };
        }
        text += &if default.is_empty() || matches!(support, FlagSupport::Ignored(_)) {
            format!("  --{name}\n")
        } else {
            format!("  --{name} '{default}'\n")
        };
    }
    text += "\nQuorate's own (see quorate --help):\n";
    let own = own.get_arguments().filter_map(Arg::get_long).filter(|name| EtcdFlag::named(name).is_none());
    text.extend(own.map(|name| format!("  --{name}\n")));
    text
}

/// Scripts parse the first line, and some expect all four.
pub(super) fn version() -> String {
    let arch = match ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let own = concat!(env!("CARGO_PKG_VERSION"), "-", env!("BUILD_COMMIT"));
    format!("etcd Version: {ETCD_VERSION}\nGit SHA: quorate-{own}\nGo Version: none\nGo OS/Arch: {OS}/{arch}\n")
}
