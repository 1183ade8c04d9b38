//! Puts or gets from concurrent tasks on one connection. The module `client` is one of the two files beside this one.

mod client;

use client::Client;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const VALUE: [u8; 256] = [b'v'; 256];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [endpoint, load, tasks, requests] = &args[..] else {
        return Err("usage: load ENDPOINT put|get TASKS REQUESTS".into());
    };
    let tasks: u32 = tasks.parse()?;
    let requests: u32 = requests.parse()?;
    let client = Client::connect(endpoint).await?;
    let mut running = tokio::task::JoinSet::new();
    for task in 0..tasks {
        running.spawn(send(client.clone(), format!("load/{task}"), load == "put", requests / tasks));
    }
    running.join_all().await.into_iter().collect()
}

async fn send(mut client: Client, key: String, puts: bool, requests: u32) -> Result<()> {
    for _ in 0..requests {
        if puts {
            client.put(&key, &VALUE).await?;
        } else if client.value_len(&key).await? != Some(VALUE.len()) {
            return Err(format!("{key} does not have the value that was put").into());
        }
    }
    Ok(())
}
