//! The background tasks of an adapter or a node, and their end.

use std::{any::Any, time::Duration};

use futures_util::FutureExt as _;
use tokio::{
    runtime::Handle,
    task::{AbortHandle, JoinHandle},
    time::timeout,
};
use tokio_util::{future::FutureExt as _, sync::CancellationToken, task::TaskTracker};

/// Most time of one step of closing that needs the other side. An adapter has at most two.
pub(crate) const CLOSE_STEP: Duration = Duration::from_secs(1);
/// Why nothing is sent any more.
pub(crate) const CLOSED: &str = "the resource is closed";

/// The result of blocking work, without its type.
type AnyResult = Box<dyn Any + Send>;

/// Owns tasks, so that all of them can be ended and joined. If it is dropped and not closed, they
/// run to their own end.
#[derive(Default)]
pub struct TaskGroup {
    /// `None`: each task runs on the runtime that starts it.
    runtime: Option<Handle>,
    tracker: TaskTracker,
    closed: CancellationToken,
}

impl TaskGroup {
    /// A group that starts tasks from any thread, unless it is made outside tokio.
    pub fn on_current_runtime() -> Self {
        Self { runtime: Handle::try_current().ok(), ..Self::default() }
    }

    /// Starts a task, unless the group is closed. Then it needs no runtime.
    pub(crate) fn spawn(&self, task: impl Future + Send + 'static) {
        if !self.is_closed() {
            self.spawn_abortable(task);
        }
    }

    /// Starts a task. [`TaskGroup::close`] drops it at its next wait.
    pub fn spawn_abortable(&self, task: impl Future + Send + 'static) -> AbortHandle {
        // No `async` block here: it would hold the task's state several times, and each spawn
        // would copy all of it.
        let task = task.with_cancellation_token_owned(self.closed.clone()).map(drop);
        match &self.runtime {
            Some(runtime) => self.tracker.spawn_on(task, runtime).abort_handle(),
            None => self.tracker.spawn(task).abort_handle(),
        }
    }

    /// Runs work that blocks. Returns `None` if the group is closed or the work panicked.
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let result = self.spawn_boxed(Box::new(|| Box::new(work())))?.await.ok()?;
        result.downcast().ok().map(|result| *result)
    }

    /// Has no type parameter, so tokio's task is compiled once, and not for each caller.
    fn spawn_boxed(
        &self,
        work: Box<dyn FnOnce() -> AnyResult + Send>,
    ) -> Option<JoinHandle<AnyResult>> {
        (!self.is_closed()).then(|| self.tracker.spawn_blocking(work))
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    /// Runs a step, and drops it when the group is closed.
    pub(crate) async fn until_closed<T>(&self, step: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.closed.cancelled() => None,
            done = step => Some(done),
        }
    }

    /// Gives the tasks a moment to end by themselves: they free locks at the other side.
    pub(crate) async fn finish(&self) {
        let _ = timeout(CLOSE_STEP, self.join()).await;
    }

    /// Ends all tasks, and returns when they are gone. Later ones end at once.
    pub async fn close(&self) {
        self.closed.cancel();
        self.join().await;
    }

    async fn join(&self) {
        // This only lets the wait end. A closed tracker still takes tasks.
        self.tracker.close();
        self.tracker.wait().await;
    }
}

/// Waits for an answer, but no longer than so.
pub(crate) async fn within<T>(
    limit: Duration,
    answer: impl Future<Output = Result<T, String>>,
) -> Result<T, crate::Unreachable> {
    let answer = tokio::time::timeout(limit, answer).await;
    answer
        .unwrap_or_else(|_| Err(format!("no answer within {limit:?}")))
        .map_err(crate::Unreachable)
}
