//! Detects that the process gets no CPU time: its timers then fire late. To its peers that looks like a slow network.

use std::sync::Mutex;
use std::time::Duration;

use crate::platform::{AsyncRuntime, Instant, Moment, Runtime};
use crate::sync::lock;

const REMEMBERED_FOR: Duration = Duration::from_secs(10);

/// The longest recent delay of a timer, and when it ended.
#[derive(Default)]
pub(crate) struct PauseMeter(Mutex<Option<(Duration, Moment)>>);

impl PauseMeter {
    /// Sleeps, and records how much longer that took.
    pub(crate) async fn sleep(&self, duration: Duration) {
        let due = Moment::now() + duration;
        Runtime::sleep(duration).await;
        let now = Moment::now();
        let pause = now.saturating_duration_since(due);
        if pause >= self.longest() {
            *lock(&self.0) = Some((pause, now));
        }
    }

    pub(crate) fn longest(&self) -> Duration {
        let recent = lock(&self.0).filter(|(_, at)| at.elapsed() <= REMEMBERED_FOR);
        recent.map_or(Duration::ZERO, |(pause, _)| pause)
    }
}
