//! The tasks that an adapter runs beside its callers, and their end.

use std::{future::poll_fn, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::watch, task::JoinSet, time::timeout};

/// Most time of one step of closing that needs the other side. An adapter has at most two.
pub(crate) const CLOSE_STEP: Duration = Duration::from_secs(1);
/// Why nothing is sent any more.
pub(crate) const CLOSED: &str = "the resource is closed";

/// The tasks of one adapter. If it is dropped and not closed, they run to their own end.
#[derive(Default)]
pub(crate) struct Background {
    tasks: Mutex<JoinSet<()>>,
    closed: watch::Sender<bool>,
}

impl Background {
    /// Starts a task, unless this is closed.
    pub(crate) fn spawn(&self, task: impl Future + Send + 'static) {
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        if !self.is_closed() {
            tasks.spawn(async { drop(task.await) });
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        *self.closed.borrow()
    }

    /// Runs a step, and drops it when this is closed.
    pub(crate) async fn until_closed<T>(&self, step: impl Future<Output = T>) -> Option<T> {
        let mut closed = self.closed.subscribe();
        tokio::select! {
            biased;
            () = async { drop(closed.wait_for(|closed| *closed).await) } => None,
            done = step => Some(done),
        }
    }

    /// Gives the tasks a moment to end by themselves: they free locks at the other side.
    pub(crate) async fn finish(&self) {
        let next = || poll_fn(|context| self.tasks.lock().poll_join_next(context));
        let _ = timeout(CLOSE_STEP, async { while next().await.is_some() {} }).await;
    }

    /// Ends all tasks, and starts none from now on.
    pub(crate) async fn close(&self) {
        self.closed.send_replace(true);
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.shutdown().await;
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.tasks.get_mut().detach_all();
    }
}
