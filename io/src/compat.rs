//! The API of earlier releases, for programs that were written against one. Nothing in the project uses it.

#![deprecated(note = "renamed or replaced: see the upgrade page of the manual")]
#![allow(deprecated, missing_docs)]

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::NodeId;

use crate::node::{FanoutError, Node};
use crate::platform::Platform;

type FanoutResults = BTreeMap<NodeId, Result<Bytes, FanoutError>>;

#[doc(hidden)]
impl<P: Platform> Node<P> {
    pub fn is_led(&self) -> bool {
        self.has_leader()
    }

    pub fn answer_questions<F>(&self, topic: &str, handler: impl Fn(Bytes) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Result<Bytes, String>> + Send + 'static,
    {
        self.register_fanout(topic, handler);
    }

    pub async fn ask_members(&self, topic: &str, body: Bytes, timeout: Duration) -> FanoutResults {
        self.fanout_query(topic, body, timeout).await
    }
}

/// These futures were `Sync` in a release, and a program may rely on that.
const _: fn(&Node, &crate::View) = |node, view| {
    fn is_sync(_: impl Sync) {}

    is_sync(node.ready());
    is_sync(node.stopped());
    is_sync(node.newcomer_at(&[]));
    is_sync(node.query(view, |_| ()));
    is_sync(node.applied().changed());
    is_sync(node.leadership().changed());
};

/// This type was unwind safe in a release.
const _: fn(&Node) = |node| {
    fn is_unwind_safe(_: impl std::panic::UnwindSafe + std::panic::RefUnwindSafe) {}

    is_unwind_safe(node.applied());
};
