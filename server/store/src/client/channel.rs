//! One connection at a time to any endpoint, and the retries of a request.
//!
//! Every fault has the same remedy: the connection is replaced. The new one goes to the next endpoint, or for an
//! expired token or a full connection to the same. Calls on the old connection continue for as long as it
//! works.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use quorate_core::wire::Reason;

use super::connection::Connection;
use super::dial::Dialer;
use super::failure::{Failure, Remedy};
use super::tls::Tls;
use crate::handle::time::timeout;
use crate::handle::{Error, Signal, locked};
use crate::messages::NameAndPassword;
use crate::runtime;
use crate::util::url::Url;

/// The pause before a retry doubles from the first to the second.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(500);

pub(super) struct ChannelSettings {
    pub(super) endpoints: Vec<Url>,
    pub(super) dialer: Arc<dyn Dialer>,
    pub(super) tls: Option<Tls>,
    pub(super) user: Option<NameAndPassword>,
    pub(super) request_timeout: Duration,
    pub(super) failover_timeout: Duration,
}

pub(super) struct Channel {
    pub(super) settings: Arc<ChannelSettings>,
    state: Mutex<ChannelState>,
    stopped: Signal<()>,
}

struct ChannelState {
    /// The position of the current endpoint.
    endpoint: usize,
    /// All requests wait for the same attempt to connect.
    connecting: Option<Connecting>,
    is_stopped: bool,
}

type Connecting = Shared<oneshot::Receiver<Result<Arc<Connection>, Failure>>>;

/// What the attempts of a request have done so far.
#[derive(Default)]
struct Attempts {
    /// The connection of the attempt in flight.
    in_flight: Option<Arc<Connection>>,
    /// Why an earlier attempt may have been applied.
    doubt: Option<Reason>,
    last_error: Option<Error>,
}

impl Channel {
    pub(super) fn new(settings: ChannelSettings) -> Self {
        // Clients with the same list spread over all its members.
        let endpoint = (runtime::random() % settings.endpoints.len() as u64) as usize;
        let state = ChannelState { endpoint, connecting: None, is_stopped: false };
        Self { settings: Arc::new(settings), state: Mutex::new(state), stopped: Signal::default() }
    }

    /// Repeats `attempt` until it succeeds, fails for good, or the request timeout has passed.
    pub(super) async fn read<T, F>(&self, attempt: impl Fn(Arc<Connection>) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let mut attempts = Attempts::default();
        self.run(&mut attempts, attempt).await.map_err(Error::before_write)
    }

    /// As [`read`](Self::read). Once an attempt may have been applied, no later failure can say that the write was not.
    pub(super) async fn write<T, F>(&self, attempt: impl Fn(Arc<Connection>) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let mut attempts = Attempts::default();
        self.run(&mut attempts, attempt).await.map_err(|error| match (error, attempts.doubt) {
            (error @ Error::ResponseTooLarge { .. }, _) | (error, None) => error,
            (Error::NotApplied(Reason::Stopping), Some(_)) => Error::Unknown(Reason::Stopping),
            (_, Some(reason)) => Error::Unknown(reason),
        })
    }

    /// Applies a remedy, unless another request has replaced the connection already.
    pub(super) fn recover(&self, failed: &Arc<Connection>, remedy: Remedy) {
        let is_failed =
            |connecting: &Connecting| matches!(connecting.peek(), Some(Ok(Ok(it))) if Arc::ptr_eq(it, failed));
        self.replace_if(is_failed, remedy);
    }

    pub(super) fn stop(&self) {
        let mut state = locked(&self.state);
        state.is_stopped = true;
        state.connecting = None;
        drop(state);
        self.stopped.set(());
    }

    pub(super) fn stopped(&self) -> BoxFuture<'static, ()> {
        self.stopped.wait()
    }

    async fn run<T, F>(&self, attempts: &mut Attempts, attempt: impl Fn(Arc<Connection>) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        if let Some(result) = timeout(self.settings.request_timeout, self.retry(attempts, attempt)).await {
            return result;
        }
        if let Some(connection) = attempts.in_flight.take() {
            self.recover(&connection, Remedy::FailOver);
            attempts.doubt = Some(Reason::Timeout);
        }
        Err(attempts.last_error.take().unwrap_or(Error::NotApplied(Reason::Timeout)))
    }

    async fn retry<T, F>(&self, attempts: &mut Attempts, attempt: impl Fn(Arc<Connection>) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let started = runtime::now();
        let mut pause = PAUSE_MIN;
        let mut refusals = 0;
        let mut first_connection = None;
        loop {
            let attempted = runtime::now();
            let failure = match self.connection().await {
                Err(failure) => failure,
                Ok(connection) => {
                    attempts.in_flight = Some(connection.clone());
                    let result = attempt(connection).await;
                    let connection = attempts.in_flight.take().expect("it was just set");
                    let failure = match result {
                        Ok(response) => return Ok(response),
                        Err(failure) => failure,
                    };
                    self.recover(&connection, failure.remedy);
                    first_connection.get_or_insert(connection);
                    failure
                }
            };
            if let Error::Unknown(reason) = &failure.error {
                attempts.doubt = Some(reason.clone());
            }
            if failure.is_final {
                return Err(failure.error);
            }
            if failure.code.is_some() && matches!(failure.error, Error::NotApplied(_)) {
                refusals += 1;
                // A member waits for a leader before it refuses. If the timeout ended that wait, a write would be
                // unknown.
                let now = runtime::now();
                let next_end = runtime::between(started, now) + pause + runtime::between(attempted, now) * 5 / 4;
                if refusals >= self.settings.endpoints.len() && next_end > self.settings.request_timeout {
                    // If that member has been overloaded all the time, another may not be.
                    if let Some(connection) = &first_connection {
                        self.recover(connection, Remedy::FailOver);
                    }
                    return Err(failure.error);
                }
            }
            attempts.last_error = Some(failure.error);
            // The random part keeps the clients of a failed node from retrying in step.
            runtime::sleep(pause.mul_f64(0.5 + f64::from(runtime::random() as u8) / 512.0)).await;
            pause = (2 * pause).min(PAUSE_MAX);
        }
    }

    async fn connection(&self) -> Result<Arc<Connection>, Failure> {
        let connecting = {
            let mut state = locked(&self.state);
            if state.is_stopped {
                return Err(Error::NotApplied(Reason::Stopping).into());
            }
            let endpoint = state.endpoint;
            let connecting = state.connecting.get_or_insert_with(|| self.start_connecting(endpoint));
            if let Some(Ok(Ok(connection))) = connecting.peek() {
                return Ok(connection.clone());
            }
            connecting.clone()
        };
        let connected = connecting.await.unwrap_or_else(|_| Err(Failure::unsent("the runtime has ended".to_owned())));
        connected.map_err(|failure| {
            let has_failed = |connecting: &Connecting| matches!(connecting.peek(), Some(Ok(Err(_)) | Err(_)));
            self.replace_if(has_failed, Remedy::FailOver);
            Failure { error: failure.error.before_write(), ..failure }
        })
    }

    /// In a task, because the request that starts it may be cancelled.
    fn start_connecting(&self, endpoint: usize) -> Connecting {
        let (sender, connected) = oneshot::channel();
        let settings = self.settings.clone();
        runtime::spawn(Box::pin(async move { drop(sender.send(settings.connect(endpoint).await)) }));
        connected.shared()
    }

    fn replace_if(&self, is_failed: impl FnOnce(&Connecting) -> bool, remedy: Remedy) {
        let mut state = locked(&self.state);
        if remedy == Remedy::None || !state.connecting.as_ref().is_some_and(is_failed) {
            return;
        }
        state.connecting = None;
        if remedy == Remedy::FailOver {
            state.endpoint = (state.endpoint + 1) % self.settings.endpoints.len();
        }
    }
}

impl ChannelSettings {
    async fn connect(&self, endpoint: usize) -> Result<Arc<Connection>, Failure> {
        let url = &self.endpoints[endpoint];
        let unsent = |why: &dyn std::fmt::Display| Failure::unsent(format!("{}: {why}", url.address));
        let dialing = async {
            let stream = self.dialer.dial(&url.address.to_string()).await?;
            match self.tls.as_ref().filter(|_| url.is_https()) {
                Some(tls) => tls.connect(url.address.host(), stream).await,
                None => Ok(stream),
            }
        };
        let dialed = timeout(self.failover_timeout, dialing).await.ok_or_else(|| unsent(&"it does not respond"))?;
        let stream = dialed.map_err(|error| unsent(&error))?;
        let opening = async {
            let connection = Connection::open(url, stream, self.user.is_some(), self.failover_timeout).await?;
            if let Some(user) = &self.user {
                connection.authenticate(user).await?;
            }
            Ok(connection)
        };
        let connected = timeout(self.request_timeout, opening).await;
        let connected = connected.unwrap_or_else(|| Err(unsent(&"it does not complete the authentication")));
        connected.inspect_err(|failure| tracing::debug!(endpoint = %url, "cannot connect: {}", failure.error))
    }
}
