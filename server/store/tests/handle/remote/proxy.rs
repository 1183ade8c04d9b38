//! A TCP proxy on loopback that loses requests or responses on command.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};
use tokio::task::JoinSet;

pub struct Proxy {
    pub url: String,
    state: Arc<Mutex<ProxyState>>,
    /// Dropping it closes the listener.
    _acceptor: JoinSet<()>,
}

/// What the proxy discards. The connections stay open.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Loss {
    #[default]
    Nothing,
    Responses,
    /// A black hole.
    Everything,
}

#[derive(Default)]
struct ProxyState {
    loss: Loss,
    last_accepted: Option<Instant>,
    lost_bytes: usize,
    /// Nothing is forwarded while it is locked for writing.
    gate: Arc<RwLock<()>>,
    connections: JoinSet<io::Result<()>>,
}

impl Proxy {
    pub async fn start(server_url: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("it is bound"));
        let state = Arc::new(Mutex::new(ProxyState::default()));
        let mut acceptor = JoinSet::new();
        acceptor.spawn(accept(listener, server_url.trim_start_matches("http://").to_owned(), state.clone()));
        Self { url, state, _acceptor: acceptor }
    }

    pub fn lose(&self, loss: Loss) {
        locked(&self.state).loss = loss;
    }

    /// Delays everything until the result is dropped.
    pub fn delay(&self) -> OwnedRwLockWriteGuard<()> {
        locked(&self.state).gate.clone().try_write_owned().expect("nothing is delayed yet")
    }

    /// How much has been discarded since the last reset.
    pub fn lost_bytes(&self) -> usize {
        locked(&self.state).lost_bytes
    }

    /// Closes all connections. New ones lose nothing.
    pub fn reset(&self) {
        let mut state = locked(&self.state);
        state.connections.abort_all();
        state.loss = Loss::Nothing;
        state.lost_bytes = 0;
    }

    /// When the newest connection was made.
    pub fn last_accepted(&self) -> Option<Instant> {
        locked(&self.state).last_accepted
    }
}

async fn accept(listener: TcpListener, server: String, state: Arc<Mutex<ProxyState>>) {
    loop {
        let (client, _) = listener.accept().await.expect("it accepts");
        let forwarding = forward(client, server.clone(), state.clone());
        let mut state = locked(&state);
        state.last_accepted = Some(Instant::now());
        state.connections.spawn(forwarding);
    }
}

async fn forward(client: TcpStream, server: String, state: Arc<Mutex<ProxyState>>) -> io::Result<()> {
    let server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (from_client, to_client) = client.into_split();
    let (from_server, to_server) = server.into_split();
    let requests = copy(from_client, to_server, &state, &[Loss::Everything]);
    let responses = copy(from_server, to_client, &state, &[Loss::Everything, Loss::Responses]);
    tokio::try_join!(requests, responses).map(drop)
}

/// Discards what arrives during one of the `losses`.
async fn copy(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    state: &Mutex<ProxyState>,
    losses: &[Loss],
) -> io::Result<()> {
    let gate = locked(state).gate.clone();
    let mut buffer = vec![0; 16 << 10];
    loop {
        let len = from.read(&mut buffer).await?;
        if len == 0 {
            return Ok(());
        }
        drop(gate.read().await);
        let is_lost = losses.contains(&locked(state).loss);
        if is_lost {
            locked(state).lost_bytes += len;
        } else {
            to.write_all(&buffer[..len]).await?;
        }
    }
}

fn locked(state: &Mutex<ProxyState>) -> MutexGuard<'_, ProxyState> {
    state.lock().expect("no task has panicked")
}
