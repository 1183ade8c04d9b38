//! The log level, which can be changed at run time.

use std::sync::Mutex;

use quorate::inside::lock;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::{Registry, reload};

use crate::config::LogLevel;

/// A process has one subscriber. `None` unless it is ours.
static LEVEL: Mutex<Option<(LogLevel, FilterHandle)>> = Mutex::new(None);

type FilterHandle = reload::Handle<Targets, Registry>;

/// The current level; `None` if the application has its own subscriber, or none.
pub(crate) fn level() -> Option<LogLevel> {
    lock(&LEVEL).as_ref().map(|(level, _)| *level)
}

/// Changes the level, and returns the previous one; `None` as for [`level`].
pub(crate) fn set_level(new: LogLevel) -> Option<LogLevel> {
    let mut current = lock(&LEVEL);
    let (level, filter) = current.as_mut()?;
    let (from, to) = (name_of(*level), name_of(new));
    let log_change = || tracing::warn!(from, to, "changed the log level until the next start");
    // At `error`, the line would not be shown after the change.
    if new == LogLevel::Error {
        log_change();
    }
    filter.reload(targets(new)).ok()?;
    log_change();
    Some(std::mem::replace(level, new))
}

/// The level's name in flags and in the API.
pub(crate) fn name_of(level: LogLevel) -> String {
    format!("{level:?}").to_lowercase()
}

/// Registers the filter of the process's subscriber.
pub(super) fn register(level: LogLevel, filter: FilterHandle) {
    *lock(&LEVEL) = Some((level, filter));
}

pub(super) fn targets(level: LogLevel) -> Targets {
    let (ours, openraft) = match level {
        LogLevel::Error => (LevelFilter::ERROR, LevelFilter::ERROR),
        LogLevel::Warn => (LevelFilter::WARN, LevelFilter::ERROR),
        LogLevel::Info => (LevelFilter::INFO, LevelFilter::ERROR),
        LogLevel::Debug => (LevelFilter::DEBUG, LevelFilter::DEBUG),
        LogLevel::Trace => (LevelFilter::TRACE, LevelFilter::TRACE),
    };
    // This target logs each rejected membership change as an error (mostly "leader is busy"), which callers also get.
    let calls = if openraft == LevelFilter::ERROR { LevelFilter::OFF } else { openraft };
    Targets::new()
        .with_default(ours)
        .with_target("openraft", openraft)
        .with_target("openraft::raft::api::management", calls)
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn openraft_is_quiet_below_debug() {
        let shows = |level, target, event| targets(level).would_enable(target, &event);
        assert!(shows(LogLevel::Info, "quorate_server::daemon", Level::INFO));
        assert!(!shows(LogLevel::Info, "quorate_server::daemon", Level::DEBUG));
        assert!(!shows(LogLevel::Info, "openraft::core::raft_core", Level::INFO));
        assert!(!shows(LogLevel::Info, "openraft::core::raft_core", Level::WARN));
        assert!(shows(LogLevel::Info, "openraft::core::raft_core", Level::ERROR));
        assert!(!shows(LogLevel::Error, "openraft::core", Level::WARN));
        assert!(!shows(LogLevel::Info, "openraft::raft::api::management", Level::ERROR));
        assert!(shows(LogLevel::Debug, "openraft::raft::api::management", Level::ERROR));
        assert!(shows(LogLevel::Debug, "openraft::core", Level::DEBUG));
        assert!(shows(LogLevel::Trace, "openraft::core", Level::TRACE));
    }
}
