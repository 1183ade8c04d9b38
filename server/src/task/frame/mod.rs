//! What all commands share: their flags, the way to the cluster, their output, and how they fail.

mod access;
mod cluster;
mod console;
mod denial;
mod failure;
mod flags;
mod progress;
mod table;

pub(crate) use self::access::{AccessFlags, CA_FILE, PASSWORD_VARIABLE, UserName, pair_in};
pub(crate) use self::cluster::{Cluster, PERHAPS_MADE};
pub(crate) use self::console::{Colour, Console, tell};
pub(crate) use self::denial::Coded;
pub use self::failure::AdminError;
pub(crate) use self::failure::{Ended, OnSignal, code};
pub(crate) use self::flags::{ApiFlag, Ask, Format, time};
pub(crate) use self::progress::{Progress, counted, part_of};
pub(crate) use self::table::table;
