//! What the store adds to its host's log.

use std::sync::{Arc, Mutex};

use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::{eventually, three};

/// Records the target of each event up to a level.
struct TargetRecorder {
    level: Level,
    targets: Arc<Mutex<Vec<&'static str>>>,
}

struct LineCounts {
    all: usize,
    of_openraft: usize,
}

#[tokio::test]
async fn info_subscriber_gets_few_lines_of_openraft() {
    let LineCounts { all, of_openraft } = log_of_a_failover(Level::INFO).await;
    println!("{of_openraft} of {all} lines are openraft's");
    assert!(all > 0 && 5 * of_openraft <= all, "{of_openraft} of {all} lines are openraft's");
}

#[tokio::test]
async fn debug_subscriber_gets_the_lines_of_openraft() {
    assert!(log_of_a_failover(Level::DEBUG).await.of_openraft > 0);
}

/// Three nodes start, and continue after the first has stopped.
async fn log_of_a_failover(level: Level) -> LineCounts {
    let targets = Arc::new(Mutex::new(Vec::new()));
    let _subscribed = tracing::subscriber::set_default(TargetRecorder { level, targets: targets.clone() });
    let stores = three().await;
    stores[0].stop().await.expect("it stops");
    eventually(async || stores[1].put("a", "1").await.is_ok()).await;
    for store in &stores[1..] {
        store.stop().await.expect("it stops");
    }
    let targets = targets.lock().expect("no thread has panicked");
    LineCounts { all: targets.len(), of_openraft: targets.iter().filter(|it| it.starts_with("openraft")).count() }
}

impl Subscriber for TargetRecorder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= self.level
    }

    fn event(&self, event: &Event<'_>) {
        self.targets.lock().expect("no thread has panicked").push(event.metadata().target());
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
