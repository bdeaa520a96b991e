//! Cancels the check of a new schema when its request is dropped or the node stops.
//!
//! The check may read many stored events on a blocking thread, which dropping a future does not
//! stop, and other checks wait behind it. So `registry.rs` gives that thread a flag to poll.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use handfast_node_base::problem::{Problem, codes};
use tokio::sync::watch;

/// Held by the request. Dropping it cancels the work.
pub(super) struct CancelOnDrop(Arc<AtomicBool>);

/// Held by the thread that does the work.
pub(super) struct Cancel {
    has_left: Arc<AtomicBool>,
    is_stopping: watch::Receiver<bool>,
}

pub(super) fn pair(is_stopping: watch::Receiver<bool>) -> (CancelOnDrop, Cancel) {
    let has_left = Arc::new(AtomicBool::new(false));
    (CancelOnDrop(Arc::clone(&has_left)), Cancel { has_left, is_stopping })
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Cancel {
    pub(super) fn is_set(&self) -> bool {
        self.has_left.load(Ordering::Relaxed) || *self.is_stopping.borrow()
    }

    /// The error is for a caller who is still there, so the node is stopping.
    pub(super) fn check(&self) -> Result<(), Problem> {
        match self.is_set() {
            true => Err(Problem::new(&codes::STOPPING, "the check of the schema was cancelled")),
            false => Ok(()),
        }
    }
}
