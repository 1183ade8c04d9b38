//! Replaces `open.rs` in a build without the feature `backup`: no bucket can be opened.

use std::sync::Arc;

use super::keys::Keys;
use crate::platform::bucket::Bucket;

pub(crate) fn open_bucket(_: &str, _: Keys) -> Result<Arc<dyn Bucket>, String> {
    Err("continuous backup needs the feature `backup` of the crate quorate; enable it in Cargo.toml".to_owned())
}
