//! Continuous backup.

pub(crate) mod bucket;
