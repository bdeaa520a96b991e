//! The background thread of the event store, which has two jobs.
//!
//! It reads new events into the cache in `recent.rs`, for the clients that follow the store. It
//! also polls every store for a failure, and reports that to the node's tasks, so that the node
//! ends even if no request meets the failure. `Events` starts the thread when it opens.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, mpsc::Receiver},
    thread::{self, JoinHandle},
    time::Duration,
};

use handfast_events::NodeStore;
use handfast_log::LogError;
use handfast_node_base::platform::context::Context;
use handfast_storage::StoreName;

use super::{recent::Recent, text::Writer};

/// How often the stores are asked whether they have failed, if nothing is appended.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The handle of the thread. Dropping it ends and joins it.
pub(crate) struct Watcher {
    recent: Arc<Recent>,
    thread: Option<JoinHandle<()>>,
}

impl Watcher {
    /// Starts the thread. `woken` gets the wake-ups of `recent`.
    pub(crate) fn start(
        context: &Context,
        store: Arc<dyn NodeStore>,
        writer: Writer,
        (recent, woken): (Arc<Recent>, Receiver<()>),
    ) -> Result<Self, LogError> {
        let storage = Arc::clone(&context.storage);
        let tasks = context.tasks.clone();
        let reading = Arc::clone(&recent);
        let watch = move || {
            loop {
                let _ = woken.recv_timeout(LOOK_EVERY);
                if reading.is_closed() {
                    return None;
                }
                let mut stores = StoreName::ALL.into_iter().filter_map(|name| storage.store(name));
                if let Some(error) = stores.find_map(|store| store.failure()) {
                    return Some(copy_error(&error, storage.location()));
                }
                reading.read(&*store, &writer);
            }
        };
        let run = move || match catch_unwind(AssertUnwindSafe(watch)) {
            Ok(None) => {}
            Ok(Some(error)) => tasks.fail(error),
            Err(panic) => tasks.fail(LogError::panicked("the reader of new events", &*panic)),
        };
        let thread = thread::Builder::new().name("events-watcher".into()).spawn(run);
        let thread = thread.map_err(|cause| LogError::Io {
            doing: "start a thread for",
            file: context.storage.location().into(),
            cause: cause.into(),
        })?;
        Ok(Self { recent, thread: Some(thread) })
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.recent.close();
        // The receiver of a failure runs on the thread, and may drop the last handle there.
        let is_other = |other: &JoinHandle<()>| other.thread().id() != thread::current().id();
        self.thread.take().filter(is_other).map(JoinHandle::join);
    }
}

/// A store's failure as a value of the same kind. The store keeps the original for its callers.
fn copy_error(error: &LogError, location: String) -> LogError {
    use LogError::*;
    match error {
        Deposed { location } => Deposed { location: location.clone() },
        Unavailable { location, cause } => {
            Unavailable { location: location.clone(), cause: cause.clone() }
        }
        Unusable { location, cause, cure } => {
            Unusable { location: location.clone(), cause: cause.clone(), cure: cure.clone() }
        }
        Panicked { place, message } => Panicked { place, message: message.clone() },
        Gone { file, saved } => Gone { file: file.clone(), saved: saved.clone() },
        Damaged { file, what } => Damaged { file: file.clone(), what: what.clone() },
        Full { file } => Full { file: file.clone() },
        ReadOnly { file } => ReadOnly { file: file.clone() },
        Io { doing, file, cause } => {
            Io { doing, file: file.clone(), cause: cause.to_string().into() }
        }
        Broken => Broken,
        other => Io { doing: "append to", file: location.into(), cause: other.to_string().into() },
    }
}
