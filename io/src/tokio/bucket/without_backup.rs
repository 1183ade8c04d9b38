//! The buckets of a build without the feature `backup`.

use std::sync::Arc;

use crate::platform::bucket::Bucket;

#[derive(Clone, Default)]
#[allow(dead_code, reason = "only the feature reads the keys")]
pub(crate) struct Keys {
    pub(crate) recipients: Vec<String>,
    pub(crate) identities: Vec<String>,
}

pub(crate) fn open_bucket(_: &str, _: Keys) -> Result<Arc<dyn Bucket>, String> {
    Err("an archive needs the feature `backup` of the crate quorate".to_owned())
}
