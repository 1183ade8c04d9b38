//! The commands for an archive of continuous backup. Each shares its name with a command for a backup file.

mod list;
mod restore;
mod verify;

use quorate::archive::Point;
use serde_json::{Value, json};

pub(crate) use self::list::ListArchive;
pub(crate) use self::restore::RestoreArchive;
pub(crate) use self::verify::verify_archive;

fn point_json(point: Point) -> Value {
    json!({ "revision": point.revision, "time": point.time.to_string(), "index": point.index })
}
