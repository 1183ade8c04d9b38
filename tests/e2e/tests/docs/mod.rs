//! Tests the manual: the README and the book. Every fenced block must be accounted for.
//!
//! | Block | How it is tested |
//! |---|---|
//! | `sh` | It is run with the page's other blocks, in order, and must succeed. |
//! | `console` | The same, and each `$ ` command must print the lines below it. |
//! | `json` | It is one document, or one on each line. |
//! | `text` | It is output, a diagram or a formula: no line starts like a command. |
//! | `rust` | The package `tests/docs/manual` runs those of four pages. Others need a marker. |
//!
//! A marker on the line before a block replaces these rules:
//!
//! - `<!-- tested by: PATH -->`: that script reads the block with `block PAGE NUMBER` of `tests/lib/tools.sh`, and runs
//!   it. Only for blocks that need systemd, Docker, Kubernetes, etcd's tools or a long build.
//! - `<!-- from: PATH -->`: the block is a verbatim part of that file.
//! - `<!-- sent to: POST /txn -->`: the block is a request body, which the cluster must accept.
//!
//! Each page runs in an empty directory. If it links to `../tutorials/server.md#three-nodes-on-one-host` or
//! `#start-one-node`, the first block of that section runs first. `DOCS_PAGE=backup` runs only matching pages, and
//! `--nocapture` shows how long each takes.

mod blocks;
mod examples;
mod markdown;
mod pages;
mod prose;
mod references;
mod shell;
