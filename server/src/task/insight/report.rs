//! What these commands have in common.

use serde::de::DeserializeOwned;

use crate::task::frame::{AdminError, Ask, Console, Format, table, tell};

/// The answer of a route; `None` if it was printed as JSON.
pub(super) async fn fetch<T: DeserializeOwned>(
    ask: &Ask,
    target: &str,
    console: &mut Console,
) -> Result<Option<T>, AdminError> {
    let mut cluster = ask.cluster();
    let answer = cluster.get(target).await?;
    match ask.output {
        Format::Json => console.json(&answer.body).map(|()| None),
        Format::Text | Format::Raw => cluster.parse(&answer.body).map(Some),
    }
}

/// For people a table with a sentence below it. Else only the rows, with tabs between their cells.
pub(super) fn rows<const N: usize>(ask: &Ask, head: [&str; N], rows: &[[String; N]], sentence: &str) -> String {
    match ask.output {
        Format::Raw => rows.iter().map(|row| row.join("\t") + "\n").collect(),
        _ => format!("{}\n{sentence}\n", table(&head, rows)),
    }
}

pub(super) fn tell_missing(missing: &[String]) {
    if !missing.is_empty() {
        tell(&format!("quorate: no answer from {}: what came through there is left out", missing.join(", ")));
    }
}

pub(super) fn consistency(stale: bool) -> &'static str {
    if stale { "stale" } else { "linearizable" }
}

/// A client need not send a `User-Agent`.
pub(super) fn agent(agent: &str) -> &str {
    if agent.is_empty() { "-" } else { agent }
}
