//! Lets one request of each key at a time use the database. Duplicates in the same process wait
//! here, where they hold no connection of the pool.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The pool and the branch, because two services in one process may get the same keys.
type Id = (usize, String);

static INSIDE: Mutex<BTreeSet<Id>> = Mutex::new(BTreeSet::new());
static LEFT: Notify = Notify::const_new();

/// The right to use the database, until this is dropped.
pub struct Pass(Id);

/// Waits until no other request of this key uses the database.
pub async fn enter(id: Id) -> Pass {
    loop {
        let left = LEFT.notified();
        if INSIDE.lock().insert(id.clone()) {
            return Pass(id);
        }
        left.await;
    }
}

impl Drop for Pass {
    fn drop(&mut self) {
        INSIDE.lock().remove(&self.0);
        LEFT.notify_waiters();
    }
}
