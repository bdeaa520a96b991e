//! Starting and stopping a worker.

use std::{pin::pin, sync::Arc, thread, time::Duration};

use tokio::{runtime, sync::oneshot, task::JoinHandle, time::timeout};

use super::{
    Saga,
    declaration::Declaration,
    held::LEASES_MAX,
    polls::{Phase, Poller},
    register::{await_decided_runs, register},
};
use crate::{Error, Handfast, connection::backoff::Backoff, shutdown};

const CONCURRENCY: usize = 64;
const BLANK_ROWS_AFTER: Duration = Duration::from_secs(3 * 86_400);
/// How long [`Worker::stop`] works on the undos and deliveries of decided runs.
const DECIDED_RUNS_WITHIN: Duration = Duration::from_secs(10);

/// Why a worker has not started, or has not ended in order.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WorkerError {
    /// A declaration or a setting is wrong, or the node has refused the worker or is away.
    #[error(transparent)]
    Client(#[from] Error),
    /// The barrier's table is missing in the database of a step, and could not be created.
    #[error("failed to install the barrier in the database of `{step}`: {why}")]
    #[non_exhaustive]
    Barrier {
        /// Such as `order@1/reserve`.
        step: String,
        /// The database's error.
        why: String,
    },
    /// The worker has given up calls, which the node hands out again when their leases have ended.
    #[error(
        "the worker has stopped with {running} functions that have not returned, and {unreported} \
         results that are not reported: the node will call them again"
    )]
    #[non_exhaustive]
    Unfinished {
        /// The number of functions that were cancelled, and did not end within 10 s.
        running: usize,
        /// The number of results that the node did not take.
        unreported: usize,
    },
    /// The runtime on which the worker was started has shut down, so no function can run.
    #[error("the worker's runtime has shut down: start it on a runtime that outlives it")]
    RuntimeEnded,
    /// The system has refused the worker's thread or its signal handlers, or that thread has
    /// panicked.
    #[error("failed to run the worker: {0}")]
    System(#[from] std::io::Error),
}

/// The sagas and settings of a [`Worker`].
#[must_use = "a worker does nothing until it is started"]
pub struct WorkerBuilder {
    client: Handfast,
    sagas: Vec<Arc<Declaration>>,
    concurrency: usize,
    grace: Option<Duration>,
    describe_error: Option<super::failure::DescribeError>,
    remove_rows_after: Option<Duration>,
}

crate::debug::by_name!(WorkerBuilder, concurrency, grace);

impl Handfast {
    /// A worker, which runs the functions of [sagas in code](crate::worker).
    pub fn worker(&self) -> WorkerBuilder {
        let client = self.clone();
        WorkerBuilder {
            client,
            sagas: Vec::new(),
            concurrency: CONCURRENCY,
            grace: None,
            describe_error: None,
            remove_rows_after: Some(BLANK_ROWS_AFTER),
        }
    }
}

impl WorkerBuilder {
    /// Adds one version of a saga, with the branches that it has now.
    pub fn saga<I>(mut self, saga: &Saga<I>) -> Self {
        self.sagas.push(Arc::clone(&saga.declaration));
        self
    }

    /// How many functions may run at once: 64 by default, and 4,096 at most.
    pub fn concurrency(mut self, functions: usize) -> Self {
        self.concurrency = functions;
        self
    }

    /// How long running functions may go on once the worker stops, before they are cancelled. By
    /// default there is no limit but their timeouts.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.grace = Some(grace);
        self
    }

    /// Gives the text that the node gets for a function's error or panic, from its type's name and
    /// its message. Use it if errors may quote personal data. The worker's own log keeps them.
    pub fn describe_error(
        mut self,
        describe: impl Fn(&str, &str) -> String + Send + Sync + 'static,
    ) -> Self {
        self.describe_error = Some(Arc::new(describe));
        self
    }

    /// Blanks the outputs in the barrier's rows of this worker's transaction steps this long after
    /// their run has ended: 3 days by default, and half of the node's `retention_ms` at most. The
    /// rows are deleted 14 days later.
    pub fn remove_barrier_rows_after(mut self, after: Duration) -> Self {
        self.remove_rows_after = Some(after);
        self
    }

    /// Keeps the barrier's rows, with their outputs.
    pub fn keep_barrier_rows(mut self) -> Self {
        self.remove_rows_after = None;
        self
    }

    /// Checks the sagas against the node, installs the barrier in their databases, and stores the
    /// missing definitions, which needs the role `operate`. The functions then run as tasks of the
    /// current runtime, and the worker outlives a node that is down.
    ///
    /// If the node is down, all that is done
    /// [in the background](crate::Builder::start_without_node). A refusal then
    /// [ends](Worker::ended) the worker.
    ///
    /// # Errors
    /// The worker has not started.
    pub async fn start(self) -> Result<Worker, WorkerError> {
        let poller = self.checked()?;
        if !poller.client.link.starts_without_node {
            register(&poller).await?;
            return Worker::spawn(poller.into(), None);
        }
        // Mistakes in the program must not wait for the node.
        poller.sagas.iter().try_for_each(|saga| saga.validate())?;
        let poller = Arc::new(poller);
        let registration = match register_if_ready(&poller).await {
            Ok(()) => None,
            Err(WorkerError::Client(error)) if poller.client.link.is_node_away(&error) => {
                poller.note_away(&error);
                // The pools of the steps' databases belong to this runtime.
                Some(tokio::spawn(register_unless_stopped(Arc::clone(&poller))))
            }
            Err(error) => return Err(error),
        };
        Worker::spawn(poller, registration)
    }

    /// As [`start`](Self::start), but waits for a node that is down, and works until `shutdown` is
    /// ready. It then takes no more calls, and returns when its functions have ended.
    ///
    /// # Errors
    /// The worker has not started, or as [`Worker::stop`].
    pub async fn run_until(self, shutdown: impl Future<Output = ()>) -> Result<(), WorkerError> {
        match self.work_until(shutdown).await? {
            Some(worker) => worker.drain().await,
            None => Ok(()),
        }
    }

    /// [Runs until](Self::run_until) SIGTERM or Ctrl-C. A second signal cancels the functions.
    /// These signals no longer end the process, so end it when this returns. Beside a server, give
    /// [`shutdown_signal`](crate::shutdown_signal) to both that and `run_until`.
    ///
    /// # Errors
    /// As [`run_until`](Self::run_until).
    pub async fn run(self) -> Result<(), WorkerError> {
        shutdown::warn_if_spawned();
        let mut signals = StopSignals::new()?;
        let Some(worker) = self.work_until(signals.next()).await? else { return Ok(()) };
        let poller = Arc::clone(&worker.poller);
        let mut drained = pin!(worker.drain());
        tokio::select! {
            ended = &mut drained => return ended,
            () = signals.next() => poller.advance(Phase::Cancelling),
        }
        drained.await
    }

    /// Returns at the shutdown, or when the worker has ended; `None` if it had not started by then.
    async fn work_until(
        self,
        shutdown: impl Future<Output = ()>,
    ) -> Result<Option<Worker>, WorkerError> {
        let (poller, mut shutdown) = (self.checked()?, pin!(shutdown));
        tokio::select! {
            registered = register_when_reachable(&poller) => registered?,
            () = &mut shutdown => return Ok(None),
        }
        let worker = Worker::spawn(poller.into(), None)?;
        tokio::select! {
            () = worker.ended() => {}
            () = shutdown => {}
        }
        Ok(Some(worker))
    }

    fn checked(mut self) -> Result<Poller, Error> {
        self.check().map_err(Error::Setup)?;
        // The node stores the versions of a saga in ascending order.
        self.sagas.sort_by_key(|saga| saga.settings.version);
        Ok(Poller::new(
            self.client,
            self.sagas,
            self.concurrency,
            self.grace,
            self.describe_error,
            self.remove_rows_after,
        ))
    }

    fn check(&self) -> Result<(), String> {
        if !(1..=LEASES_MAX).contains(&self.concurrency) {
            return Err(format!("a worker needs a `concurrency` from 1 to {LEASES_MAX}"));
        }
        let first = self.sagas.first().ok_or("a worker needs at least one saga")?;
        for (at, saga) in self.sagas.iter().enumerate() {
            let label = saga.label();
            if self.sagas[..at].iter().any(|earlier| earlier.label() == label) {
                return Err(format!("saga {label} is added twice: give one another version"));
            }
            if saga.resource != first.resource {
                return Err(format!(
                    "the sagas {} and {label} have different `workers`: start a worker for each",
                    first.label()
                ));
            }
        }
        Ok(())
    }
}

/// Does not wait for a node that is down or recovers.
async fn register_if_ready(poller: &Poller) -> Result<(), WorkerError> {
    match poller.client.with_timeout(Duration::ZERO).ready().await {
        Err(error) if poller.client.link.is_node_away(&error) => Err(error.into()),
        _ => register(poller).await,
    }
}

/// Returns false if the worker was stopped first.
async fn register_unless_stopped(poller: Arc<Poller>) -> Result<bool, WorkerError> {
    tokio::select! {
        registered = register_when_reachable(&poller) => registered.map(|()| true),
        () = poller.reached(Phase::Draining) => Ok(false),
    }
}

async fn register_when_reachable(poller: &Poller) -> Result<(), WorkerError> {
    let mut backoff = Backoff::polling();
    loop {
        match register(poller).await {
            Err(WorkerError::Client(error)) if poller.client.link.is_node_away(&error) => {
                poller.note_away(&error);
            }
            registered => return registered,
        }
        backoff.wait().await;
    }
}

/// The task of [`register_unless_stopped`].
type Registration = JoinHandle<Result<bool, WorkerError>>;

/// A running worker. If it is dropped, it takes no more calls, and ends in the background.
#[must_use = "a worker stops when it is dropped"]
pub struct Worker {
    poller: Arc<Poller>,
    result: oneshot::Receiver<Result<(), WorkerError>>,
}

crate::debug::by_name!(Worker);

/// Marks the worker as ended, also after a panic of its thread.
struct EndOnDrop(Arc<Poller>);

impl Worker {
    fn spawn(poller: Arc<Poller>, registration: Option<Registration>) -> Result<Self, WorkerError> {
        let (sender, result) = oneshot::channel();
        let own = EndOnDrop(Arc::clone(&poller));
        thread::Builder::new().name("handfast-worker".into()).spawn(move || {
            let _ = sender.send(own.work(registration));
        })?;
        tracing::info!(worker = poller.name, "the worker has started");
        Ok(Self { poller, result })
    }

    /// Works for up to 10 s on the undos and deliveries of runs that are decided. Then it takes no
    /// more calls, and returns when the running functions have ended and their results are
    /// reported. It cancels them after the [grace](WorkerBuilder::grace).
    ///
    /// # Errors
    /// The refusal that has ended the worker before, or [`WorkerError::Unfinished`].
    pub async fn stop(self) -> Result<(), WorkerError> {
        let within = self.poller.grace.unwrap_or(Duration::MAX).min(DECIDED_RUNS_WITHIN);
        let is_taking = self.poller.phase() == Phase::Taking;
        if is_taking && timeout(within, await_decided_runs(&self.poller)).await.is_err() {
            tracing::warn!("the worker stops, and may leave undos or deliveries to another");
        }
        self.drain().await
    }

    /// Waits until the worker has ended by itself: after a refusal that cannot pass, such as that
    /// of its token's rights, or because its embedded node is closed or its runtime has shut down.
    /// [`stop`](Self::stop) then returns the error.
    pub async fn ended(&self) {
        self.poller.reached(Phase::Ended).await;
    }

    /// For a liveness probe: whether the worker has not ended, and has a place that no function
    /// holds beyond its timeout. It does not depend on the node, so it is also the readiness probe
    /// of an application that stays in service while the node is down.
    pub fn is_healthy(&self) -> bool {
        let calls = &self.poller.calls;
        self.poller.phase() < Phase::Ended && calls.overdue() < calls.capacity
    }

    /// For a readiness probe: whether it is healthy, and the node has responded within one lease.
    pub fn is_ready(&self) -> bool {
        self.is_healthy() && !self.poller.calls.is_silent()
    }

    async fn drain(mut self) -> Result<(), WorkerError> {
        self.poller.advance(Phase::Draining);
        let panicked = |_| std::io::Error::other("its thread has panicked");
        (&mut self.result).await.map_err(panicked)?
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.poller.advance(Phase::Draining);
    }
}

impl EndOnDrop {
    fn work(self, registration: Option<Registration>) -> Result<(), WorkerError> {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let ended = runtime.block_on(self.work_once_registered(registration));
        // A lookup of the node's name may still run.
        runtime.shutdown_background();
        ended.inspect_err(|error| tracing::error!(%error, "the worker has ended"))
    }

    async fn work_once_registered(
        &self,
        registration: Option<Registration>,
    ) -> Result<(), WorkerError> {
        let is_registered = match registration {
            None => true,
            Some(task) => task.await.map_err(|error| match error.is_cancelled() {
                true => WorkerError::RuntimeEnded,
                false => std::io::Error::other(error).into(),
            })??,
        };
        if is_registered { self.0.work().await } else { Ok(()) }
    }
}

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.advance(Phase::Ended);
    }
}

#[cfg(unix)]
struct StopSignals([tokio::signal::unix::Signal; 2]);

#[cfg(unix)]
impl StopSignals {
    fn new() -> std::io::Result<Self> {
        use tokio::signal::unix::{SignalKind, signal};
        Ok(Self([signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?]))
    }

    async fn next(&mut self) {
        let [terminate, interrupt] = &mut self.0;
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    }
}

#[cfg(windows)]
struct StopSignals(tokio::signal::windows::CtrlC);

#[cfg(windows)]
impl StopSignals {
    fn new() -> std::io::Result<Self> {
        tokio::signal::windows::ctrl_c().map(Self)
    }

    async fn next(&mut self) {
        self.0.recv().await;
    }
}
