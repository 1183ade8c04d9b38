//! Runs the commands of every page, each page on its own cluster.

use std::panic::catch_unwind;
use std::process::Command;
use std::sync::Mutex;
use std::thread;

use super::markdown::{Block, Marker, blocks};
use super::pages::{assert_none, manual, read};
use super::shell::{can_isolate, is_runnable, run};

/// The pages mostly wait for their nodes, but other tests share the machine.
const CONCURRENT_PAGES: usize = 3;

/// The anchor and the heading of each section of the tutorial that starts nodes.
const THREE_NODES: (&str, &str) = ("three-nodes-on-one-host", "## Three nodes on one host");
const ONE_NODE: (&str, &str) = ("start-one-node", "## Start one node");

/// The blocks that start the page's cluster. The link that tells the reader which cluster to use also selects it here.
fn setup(page: &str) -> Vec<Block> {
    let tutorial = read("docs/src/tutorials/server.md");
    let sends = blocks(page).iter().any(|block| matches!(block.marker, Some(Marker::SentTo { .. })));
    let is_needed = |section: &(&str, &str)| {
        page.contains(&format!("](../tutorials/server.md#{})", section.0)) || (sends && *section == THREE_NODES)
    };
    let first_block = |(_, heading)| blocks(tutorial.split_once(heading).expect("the section is there").1).remove(0);
    [ONE_NODE, THREE_NODES].into_iter().filter(is_needed).map(first_block).collect()
}

#[test]
fn commands_work_as_documented() {
    if !can_isolate() {
        return e2e::skip("cannot create a network namespace, which needs root and `unshare`");
    }
    let filter = std::env::var("DOCS_PAGE").unwrap_or_default();
    let mut pages = manual();
    pages.retain(|path, page| path.contains(&filter) && blocks(page).iter().any(is_runnable));
    assert!(!pages.is_empty(), "no page with commands matches {filter:?}");

    if Command::new("age-keygen").arg("--version").output().is_err() {
        e2e::skip("the pages that create a key need age-keygen");
        pages.retain(|_, page| !page.contains("age-keygen -o"));
    }

    let queue = Mutex::new(pages.iter());
    let next = || queue.lock().expect("no thread panics while it holds the lock").next();
    let work = || {
        let mut failed = Vec::new();
        while let Some((path, page)) = next() {
            let blocks: Vec<_> = setup(page).into_iter().chain(blocks(page)).filter(is_runnable).collect();
            // One failing page must not hide the others.
            if catch_unwind(|| run(path, &blocks)).is_err() {
                failed.push(format!("{path} fails: see above"));
            }
        }
        failed
    };
    let failed = thread::scope(|scope| {
        let workers = [(); CONCURRENT_PAGES].map(|()| scope.spawn(work));
        workers.map(|worker| worker.join().expect("it catches the panics of its pages"))
    });
    assert_none(&failed.concat());
}
