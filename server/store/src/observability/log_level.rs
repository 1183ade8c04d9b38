//! The interface between `/cluster/log-level` and the process's logger, which the store does not own.

use std::sync::OnceLock;

/// The names of the levels.
pub(crate) const LEVELS: [&str; 5] = ["error", "warn", "info", "debug", "trace"];

/// A process has one logger.
static CONTROL: OnceLock<Box<dyn LogLevelControl>> = OnceLock::new();

/// A logger whose level can change at run time. Levels are lower-case names, from `error` to `trace`.
pub trait LogLevelControl: Send + Sync {
    /// The current level.
    fn level(&self) -> String;

    /// Changes the level, and returns the previous one.
    fn set_level(&self, level: &str) -> String;
}

/// Lets the API change the level of the process's logger. Only the first call has an effect.
pub fn register_log_level(control: impl LogLevelControl + 'static) {
    CONTROL.get_or_init(|| Box::new(control));
}

/// `None` if the application has its own logger, or none.
pub(crate) fn control() -> Option<&'static dyn LogLevelControl> {
    CONTROL.get().map(Box::as_ref)
}
