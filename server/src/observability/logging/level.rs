//! The level of the log, which can change while the process runs.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::{Registry, reload};

use crate::config::LogLevel;

/// A process has one subscriber. `None` unless that is ours.
static LEVEL: Mutex<Option<(LogLevel, FilterHandle)>> = Mutex::new(None);

type FilterHandle = reload::Handle<Targets, Registry>;

/// The level; `None` if the program has a log of its own, or none.
pub(crate) fn level() -> Option<LogLevel> {
    lock().as_ref().map(|(level, _)| *level)
}

/// Changes the level, and returns the one before; `None` as for [`level`].
pub(crate) fn set_level(new: LogLevel) -> Option<LogLevel> {
    let mut current = lock();
    let (level, filter) = current.as_mut()?;
    let log_change = |from: LogLevel| {
        tracing::warn!(
            from = name_of(from),
            to = name_of(new),
            "the level of this log is changed, until the next start"
        )
    };
    // At `error` the line would not be shown.
    if new == LogLevel::Error {
        log_change(*level);
    }
    filter.reload(targets(new)).ok()?;
    log_change(*level);
    Some(std::mem::replace(level, new))
}

/// As flags and the API spell it.
pub(crate) fn name_of(level: LogLevel) -> String {
    format!("{level:?}").to_lowercase()
}

/// This filter is that of the process.
pub(super) fn register(level: LogLevel, filter: FilterHandle) {
    *lock() = Some((level, filter));
}

fn lock() -> MutexGuard<'static, Option<(LogLevel, FilterHandle)>> {
    LEVEL.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn targets(level: LogLevel) -> Targets {
    let (ours, openraft) = match level {
        LogLevel::Error => (LevelFilter::ERROR, LevelFilter::ERROR),
        LogLevel::Warn => (LevelFilter::WARN, LevelFilter::ERROR),
        LogLevel::Info => (LevelFilter::INFO, LevelFilter::ERROR),
        LogLevel::Debug => (LevelFilter::DEBUG, LevelFilter::DEBUG),
        LogLevel::Trace => (LevelFilter::TRACE, LevelFilter::TRACE),
    };
    // This target logs every refused change of members as an error, above all "the leader is busy". The caller gets the error, too.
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
