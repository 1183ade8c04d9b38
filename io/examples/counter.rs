//! A counter on three nodes in one process: `cargo run -p quorate --example counter`.
#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    reason = "an application: it prints, and lives on tokio"
)]

use quorate::typed::{Cell, Node, State, StateMachine};
use quorate::{Context, NodeConfig};

const SUM: Cell<i64> = Cell::new("sum");

/// Every command is a number to add; the response is the new sum.
struct Counter;

impl StateMachine for Counter {
    type Command = i64;
    type Response = i64;

    fn apply(&self, _: &Context, step: i64, state: &mut State<'_>) -> i64 {
        SUM.update(state, |sum| sum.unwrap_or(0).saturating_add(step))
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut nodes = Vec::new();
    for config in NodeConfig::local_cluster(3)? {
        nodes.push(Node::start(config, Counter).await?);
    }
    for node in &nodes {
        println!("{}", node.write(&1).await?);
    }
    Ok(())
}
