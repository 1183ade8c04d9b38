//! Checks whether the peers that a node's configuration names belong to its cluster. A list that was copied from another cluster,
//! a backup that was restored on every node of a list, or `--join` given to a node with data of its own: each leaves several
//! clusters where the operator means one, and every one of them works. So nodes in another cluster are named in the log, and a
//! node is not ready as long as more nodes are in another cluster than in its own: then its data is not what clients want.
//!
//! Machines may be made from one image of a machine that had run a node alone. Then each is a cluster of one, with the same id. No
//! node can know which of them clients want: each one whose configuration names another is not ready.

use std::time::Duration;

use futures_util::future::join_all;
use quorate_core::ClusterId;
use quorate_core::wire::{RefusalCode, Request};
use tracing::Level;

use super::PeerWatch;
use crate::node::tracker::Elsewhere;
use crate::node::tracker::missing::why;
use crate::platform::{AsyncRuntime, Platform};
use crate::transport::{CallError, Target};

/// Between two rounds of asking: at first, and later. It stays at the first value as long as any node is in another cluster, or a member
/// was removed that may come back without data.
const ASK_EVERY: Duration = Duration::from_secs(1);
const ASK_EVERY_MAX: Duration = Duration::from_secs(60);
/// How long one peer may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// What to do about a copy of a node that is alone.
const COPIED: &str = "one of the two runs on a copy of the other's data directory, as when both machines were made from one \
                      image. Each is a cluster of its own. Find out which has the data that is needed, stop the other one, move \
                      its data directory away, and start it again";

fn say_copied(addrs: &[String]) {
    tracing::error!(?addrs, "a node that this node's configuration names has the same identity: {COPIED}");
}

impl<P: Platform> PeerWatch<P> {
    /// Finds out which addresses of the initial cluster, or of `join`, belong to another cluster than this node's, and logs them.
    pub(crate) async fn compare_lists(&self) {
        let mut pause = ASK_EVERY;
        loop {
            // At once when it has a cluster: it must not count as ready before it has asked.
            if self.base.identity.cluster() != ClusterId::NONE {
                self.compare_once().await;
                pause = if self.tracker.elsewhere().is_empty() { ASK_EVERY_MAX.min(pause * 2) } else { ASK_EVERY };
            }
            let mut waited = Duration::ZERO;
            while waited < pause {
                P::Runtime::sleep(ASK_EVERY).await;
                waited = if self.cluster.looks_for_removed() { pause } else { waited + ASK_EVERY };
            }
        }
    }

    /// Whether this node is in the same cluster as most of the nodes that its configuration names.
    pub(crate) fn is_with_most(&self) -> Result<(), String> {
        let elsewhere = self.tracker.elsewhere();
        if let Some((addrs, _)) = elsewhere.iter().find(|(_, found)| found.is_copy) {
            return Err(format!("{} has the identity of this node: {COPIED}", addrs.join(" ")));
        }
        let members = self.base.consensus.members().all().count();
        if elsewhere.len() <= members {
            return Ok(());
        }
        let addrs: Vec<_> = elsewhere.keys().map(|addrs| addrs.join(" ")).collect();
        Err(format!(
            "this node is in cluster {}, which has fewer members ({members}) than there are nodes of its list elsewhere: {}. \
             If the data of this node is not needed, stop it, move its data directory away, and start it again; if it is needed, \
             do that with the other nodes",
            self.base.identity.cluster(),
            addrs.join(", ")
        ))
    }

    async fn compare_once(&self) {
        let told = self.tracker.configured_non_members();
        let names: Vec<_> = told.iter().map(|addrs| self.base.config.name_at(addrs)).collect();
        let is_named = |name: &str| names.iter().any(|known| known == name);
        self.tracker.keep_missing(is_named);
        let answers = join_all(told.iter().map(|addrs| async {
            let target = Target { node: None, addrs: addrs.clone() };
            self.base.transport.call(&target, &Request::Bootstrap(self.cluster.own_announcement()), ANSWER_WITHIN).await
        }));
        for ((addrs, name), answer) in told.iter().zip(&names).zip(answers.await) {
            match answer {
                // The peer is blank, or in this cluster by now.
                Ok(_) => {
                    self.tracker.found(name);
                    self.tracker.note_elsewhere(name, None);
                }
                Err(error) => self.note_absence(addrs, name, &error),
            }
        }
        self.tracker.forget_elsewhere(is_named);
    }

    /// A node of the configuration is missing, or in another cluster.
    fn note_absence(&self, addrs: &[String], name: &str, error: &CallError) {
        let code = error.refusal().map(|refusal| refusal.code);
        let is_copy = code == Some(RefusalCode::NotThisNode);
        let is_elsewhere = is_copy || code == Some(RefusalCode::OtherCluster);
        self.tracker.miss(addrs, why(error), (!is_elsewhere).then_some(Level::INFO));
        let Some(refusal) = error.refusal() else { return self.tracker.note_silence(name) };
        let found = is_elsewhere.then(|| Elsewhere::new(is_copy, &refusal.text));
        let before = self.tracker.note_elsewhere(name, found);
        if is_elsewhere && before.is_none_or(|before| before.answer != refusal.text) {
            match is_copy {
                true => say_copied(addrs),
                false => self.say_elsewhere(addrs, &refusal.text),
            }
        }
    }

    fn say_elsewhere(&self, addrs: &[String], answer: &str) {
        tracing::error!(
            ?addrs,
            cluster = %self.base.identity.cluster(),
            answer,
            "the initial cluster, or the list of addresses to join, names a node of another cluster: the two clusters share no \
             data. If they are to be one cluster, first find out which has the data that is needed (perhaps the smaller one). Stop \
             the node whose data is not needed, move its data directory away, and start it again; otherwise correct the list"
        );
    }
}
