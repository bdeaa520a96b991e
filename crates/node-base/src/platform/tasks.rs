//! Owns the background tasks of a node, and records the first failure, which ends the node. A node
//! may be embedded in another program, so its tasks must end when it closes, and a panic must be
//! reported without ending the process. Every feature spawns its tasks here, through its `Context`.

use std::{
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock},
};

use futures_util::FutureExt as _;
use handfast_log::LogError;
use handfast_participants::TaskGroup;
use parking_lot::Mutex;
use tokio::task::AbortHandle;

type OnFailure = Box<dyn FnOnce(LogError) + Send>;

/// The tasks of a node, and its first failure. Clones share both.
#[derive(Clone)]
pub struct Tasks(Arc<Shared>);

struct Shared {
    group: TaskGroup,
    on_failure: Mutex<Option<OnFailure>>,
    failure: OnceLock<String>,
}

impl Tasks {
    /// Tasks on the current runtime. `on_failure` gets the first failure, on any thread, and must
    /// not block.
    pub fn new(on_failure: impl FnOnce(LogError) + Send + 'static) -> Self {
        Self(Arc::new(Shared {
            group: TaskGroup::on_current_runtime(),
            on_failure: Mutex::new(Some(Box::new(on_failure))),
            failure: OnceLock::new(),
        }))
    }

    /// Starts a task, from any thread. [`Tasks::close`] drops it at its next wait, as a crash
    /// would. Its panic is a failure.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        // All boxed futures have one type, so tokio's task is compiled once for them.
        self.spawn_unboxed(task.boxed())
    }

    /// As [`Tasks::spawn`], for a small task on a request's path. It saves an allocation, and
    /// costs about 30 KB of unoptimised code for each type of future.
    pub fn spawn_unboxed(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        let tasks = self.clone();
        self.0.group.spawn_abortable(AssertUnwindSafe(task).catch_unwind().map(move |ended| {
            if let Err(panic) = ended {
                tasks.fail(LogError::panicked("a task", &*panic));
            }
        }))
    }

    /// Runs work that blocks. [`Tasks::close`] waits for it, also if this future was dropped.
    /// Returns `None` if the tasks are closed or the work panicked.
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.0.group.blocking(work).await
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
        self.0.group.close().await;
    }
}
