//! A priority queue on three nodes in one process: `cargo run -p quorate --example queue`.
//!
//! Any node accepts tasks; the leader runs them. The example stops the leader, and the next leader continues.
#![allow(
    clippy::disallowed_macros,
    clippy::disallowed_methods,
    reason = "an application: it prints, and lives on tokio"
)]

use std::time::Duration;

use quorate::typed::{Cell, Node, State, StateMachine, Table};
use quorate::{Context, NodeConfig, WriteError};
use serde::{Deserialize, Serialize};

/// Ordered by priority, then by age.
const TASKS: Table<(u8, u64), String> = Table::new("tasks");
const ADDED: Cell<u64> = Cell::new("added");

#[derive(Serialize, Deserialize)]
enum Command {
    Add { task: String, priority: u8 },
    Take,
}

struct Queue;

impl StateMachine for Queue {
    type Command = Command;
    type Response = Option<String>;

    fn apply(&self, _: &Context, command: Command, state: &mut State<'_>) -> Option<String> {
        match command {
            Command::Add { task, priority } => {
                let number = ADDED.update(state, |added| added.unwrap_or(0) + 1);
                TASKS.insert(state, &(priority, number), &task);
                None
            }
            Command::Take => {
                let (key, task) = TASKS.first(state)?;
                TASKS.remove(state, &key);
                Some(task)
            }
        }
    }
}

/// Runs tasks until the queue is empty.
async fn work(name: String, node: Node<Queue>) -> Result<(), WriteError> {
    while let Some(task) = node.write(&Command::Take).await? {
        println!("{name} does: {task}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut nodes = Vec::new();
    for config in NodeConfig::local_cluster(3)? {
        let name = config.name.clone();
        nodes.push((name, Node::start(config, Queue).await?));
    }
    for (task, priority) in [("sweep", 3), ("cook", 1), ("eat", 2), ("sleep", 4)] {
        nodes[0].1.write(&Command::Add { task: task.to_owned(), priority }).await?;
    }
    let workers = nodes.iter().map(|(name, node)| {
        let name = name.clone();
        let node = node.clone();
        tokio::spawn(async move { node.while_leader(|_| work(name.clone(), node.clone())).await })
    });
    let workers: Vec<_> = workers.collect();
    tokio::time::sleep(Duration::from_millis(300)).await;
    let leads = |(_, node): &(String, Node<Queue>)| node.leadership().current().is_local;
    let leader = nodes.iter().position(leads).ok_or("there is no leader at the moment")?;
    println!("{} stops", nodes[leader].0);
    nodes[leader].1.stop().await?;
    while nodes[(leader + 1) % 3].1.read(|state| TASKS.first(state)).await?.is_some() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    for worker in workers {
        worker.abort();
    }
    Ok(())
}
