//! The interface of an application under test.

use std::fmt::Display;
use std::time::Duration;

use futures_util::future::BoxFuture;
use quorate_store::{Error, Store};

use crate::process::Process;

/// An application under test. If its main function has an error type of its own, implement [`ApplicationWithError`]
/// instead.
///
/// Every run creates one value, which all its processes share and which outlives their crashes. So it is the world
/// outside the cluster: the test's records, and stand-ins for other systems. What a process keeps in memory belongs in
/// the local variables of [`run`](Self::run).
pub trait Application: Default + Send + Sync + 'static {
    /// The number of processes that run as remote clients, besides the one on each node. They are named `c1`, `c2` and
    /// so on, and have machines of their own, which are paused, killed and partitioned from the cluster. Needs the
    /// feature `remote`.
    const REMOTE_CLIENTS: usize = 0;

    /// Timeouts of the application that some faults should outlast, up to a minute. The TTLs of the leases that it
    /// takes within its first ten seconds need not be listed.
    const TIMEOUTS: &'static [Duration] = &[];

    /// The main function of a process. It starts when the node has, which may be before there is a leader, and is
    /// dropped when the process ends. If it returns an error it is called again a second later, as by a supervisor.
    /// The run fails if that continues after the faults have healed.
    ///
    /// Check invariants with [`Process::ensure`]. A panic fails the run, too.
    fn run(&self, store: Store, process: Process) -> impl Future<Output = Result<(), Error>> + Send;

    /// Whether the application has recovered in this process. Once all faults have healed, this is called on every
    /// healthy node and every remote client while [`run`](Self::run) continues, until it succeeds. The run fails if
    /// that takes a simulated minute.
    fn verify(&self, store: Store) -> impl Future<Output = Result<(), String>> + Send;
}

/// An [`Application`] whose main function returns an error type of its own. Every `Application` implements this trait.
///
/// ```
/// use quorate_store::Store;
/// use quorate_store_sim::{ApplicationWithError, Process, check};
///
/// #[derive(Default)]
/// struct Settings;
///
/// impl ApplicationWithError for Settings {
///     type Error = Box<dyn std::error::Error + Send + Sync>;
///
///     async fn run(&self, store: Store, _: Process) -> Result<(), Self::Error> {
///         let port: u16 = "8080".parse()?;
///         store.put("port", port.to_string()).await?;
///         Ok(())
///     }
///
///     async fn verify(&self, store: Store) -> Result<(), String> {
///         let port = store.get("port").await.map_err(|error| error.to_string())?;
///         port.map(drop).ok_or_else(|| "the port is not set".to_owned())
///     }
/// }
///
/// check::<Settings>(0..1);
/// ```
pub trait ApplicationWithError: Default + Send + Sync + 'static {
    /// The error of [`run`](Self::run).
    type Error: Display;

    /// See [`Application::REMOTE_CLIENTS`].
    const REMOTE_CLIENTS: usize = 0;

    /// See [`Application::TIMEOUTS`].
    const TIMEOUTS: &'static [Duration] = &[];

    /// See [`Application::run`].
    fn run(&self, store: Store, process: Process) -> impl Future<Output = Result<(), Self::Error>> + Send;

    /// See [`Application::verify`].
    fn verify(&self, store: Store) -> impl Future<Output = Result<(), String>> + Send;
}

impl<A: Application> ApplicationWithError for A {
    type Error = Error;

    const REMOTE_CLIENTS: usize = <A as Application>::REMOTE_CLIENTS;
    const TIMEOUTS: &'static [Duration] = <A as Application>::TIMEOUTS;

    fn run(&self, store: Store, process: Process) -> impl Future<Output = Result<(), Error>> + Send {
        Application::run(self, store, process)
    }

    fn verify(&self, store: Store) -> impl Future<Output = Result<(), String>> + Send {
        Application::verify(self, store)
    }
}

/// An application without its type, and with its errors as text.
pub(crate) trait ErasedApplication: Send + Sync {
    fn run(&self, store: Store, process: Process) -> BoxFuture<'_, Result<(), String>>;
    fn verify(&self, store: Store) -> BoxFuture<'_, Result<(), String>>;
}

impl<A: ApplicationWithError> ErasedApplication for A {
    fn run(&self, store: Store, process: Process) -> BoxFuture<'_, Result<(), String>> {
        let running = ApplicationWithError::run(self, store, process);
        // The alternate form includes the causes of an error of `anyhow` or `eyre`.
        Box::pin(async move { running.await.map_err(|error| format!("{error:#}")) })
    }

    fn verify(&self, store: Store) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(ApplicationWithError::verify(self, store))
    }
}
