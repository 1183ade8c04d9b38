//! The log level, which can be changed at run time.

use std::sync::Mutex;

use clap::ValueEnum;
use quorate::inside::lock;
use quorate_store::inside::{LogLevelControl, register_log_level};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::{Registry, reload};

use crate::config::LogLevel;

/// The level of the process's subscriber.
struct CurrentLevel {
    level: Mutex<LogLevel>,
    filter: reload::Handle<Targets, Registry>,
}

impl LogLevelControl for CurrentLevel {
    fn level(&self) -> String {
        name_of(*lock(&self.level))
    }

    fn set_level(&self, to: &str) -> String {
        let mut level = lock(&self.level);
        let from = name_of(*level);
        let new = LogLevel::from_str(to, true).unwrap_or(*level);
        let log_change = || tracing::warn!(from, to, "changed the log level until the next start");
        // At `error`, the line would not be shown after the change.
        if new == LogLevel::Error {
            log_change();
        }
        // This fails only if the subscriber is gone, and a global one stays.
        let _ = self.filter.reload(targets(new));
        log_change();
        *level = new;
        from
    }
}

/// The level's name in flags and in the API.
pub(crate) fn name_of(level: LogLevel) -> String {
    format!("{level:?}").to_lowercase()
}

/// Lets the API change the filter of the process's subscriber.
pub(super) fn register(level: LogLevel, filter: reload::Handle<Targets, Registry>) {
    register_log_level(CurrentLevel { level: Mutex::new(level), filter });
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
