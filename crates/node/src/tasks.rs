//! The tasks of a node, and the failure that ends it.

use std::{
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock},
};

use futures_util::FutureExt as _;
use handfast_log::LogError;
use parking_lot::Mutex;
use tokio::{runtime::Handle, task::AbortHandle};
use tokio_util::{future::FutureExt as _, sync::CancellationToken, task::TaskTracker};

type OnFailure = Box<dyn FnOnce(LogError) + Send>;

/// Owns tasks, so that all of them can be ended and joined. Clones share their tasks.
#[derive(Clone)]
pub struct Tasks(Arc<Shared>);

struct Shared {
    /// `None` if made outside tokio, as the released `Events::start` allows.
    runtime: Option<Handle>,
    tracker: TaskTracker,
    closed: CancellationToken,
    on_failure: Mutex<Option<OnFailure>>,
    failure: OnceLock<String>,
}

impl Tasks {
    /// Tasks on the current runtime. `on_failure` gets the first failure, on any thread, and must
    /// not block.
    pub fn new(on_failure: impl FnOnce(LogError) + Send + 'static) -> Self {
        Self(Arc::new(Shared {
            runtime: Handle::try_current().ok(),
            tracker: TaskTracker::new(),
            closed: CancellationToken::new(),
            on_failure: Mutex::new(Some(Box::new(on_failure))),
            failure: OnceLock::new(),
        }))
    }

    /// Starts a task, from any thread. [`Tasks::close`] drops it at its next wait, as a crash
    /// would. Its panic is a failure.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        let tasks = self.clone();
        // No `async` block here: it would hold the task's state several times, and each spawn
        // would copy all of it.
        let task = AssertUnwindSafe(task).catch_unwind();
        let guarded = task.with_cancellation_token_owned(self.0.closed.clone()).map(move |ended| {
            if let Some(Err(panic)) = ended {
                tasks.fail(LogError::panicked("a task", &*panic));
            }
        });
        match &self.0.runtime {
            Some(runtime) => self.0.tracker.spawn_on(guarded, runtime).abort_handle(),
            None => self.0.tracker.spawn(guarded).abort_handle(),
        }
    }

    /// Runs work that blocks. [`Tasks::close`] waits for it, also if this future was dropped.
    /// Returns `None` if the tasks are closed or the work panicked.
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        if self.0.closed.is_cancelled() {
            return None;
        }
        self.0.tracker.spawn_blocking(work).await.ok()
    }

    /// Reports that a log has failed or a thread has panicked. Only the first report counts.
    pub fn fail(&self, error: LogError) {
        self.0.failure.get_or_init(|| error.to_string());
        let on_failure = self.0.on_failure.lock().take();
        if let Some(on_failure) = on_failure {
            on_failure(error);
        }
    }

    /// The first failure, if there was one.
    pub fn failure(&self) -> Option<&str> {
        self.0.failure.get().map(String::as_str)
    }

    /// Ends all tasks, and returns when they are gone. Later ones end at once.
    pub async fn close(&self) {
        self.0.closed.cancel();
        self.0.tracker.close();
        self.0.tracker.wait().await;
    }
}
