//! Carries out the reads of the event store that a consumer group's state machine asks for.
//!
//! The machine does no I/O. So for each of its effects `Read` and `Find`, `service.rs` starts a
//! task here, which sends the events back as an input. A failed read is shown to operators, and is
//! retried as long as the group exists.

use std::{sync::Arc, time::Duration};

use handfast_core::{
    group::{EventKey, Group, Input},
    time::Now,
};
use handfast_events::{
    NodeStore,
    store::{Position, ReadError},
};

use super::{
    keys::{self, EventsUpTo},
    service::{Groups, Shared},
    troubles::Activity,
};

/// How long a group waits before it reads again after an error.
const READ_AGAIN: Duration = Duration::from_secs(5);

impl Groups {
    /// Reads the next events of a group, and waits for them if there are none.
    pub(super) fn read(&self, name: Arc<str>, group: Arc<Group>, after: Position) {
        let id = group.id;
        let settings = Arc::clone(&group);
        let read = move |store: &dyn NodeStore| keys::read(store, &settings.settings, after);
        let input = move |now, (events, to)| Input::Read { now, group: id, events, to };
        self.read_store(name, group, (Activity::New, after + 1), read, input);
    }

    /// Finds the events of a group with one key.
    pub(super) fn find(
        &self,
        name: Arc<str>,
        group: Arc<Group>,
        key: EventKey,
        after: Position,
        to: Position,
    ) {
        let id = group.id;
        let settings = Arc::clone(&group);
        let of = Arc::clone(&key);
        let read =
            move |store: &dyn NodeStore| keys::find(store, &settings.settings, &of, after, to);
        let input =
            move |now, (events, to)| Input::Found { now, group: id, key, after, events, to };
        self.read_store(name, group, (Activity::Key, to), read, input);
    }

    /// Reads the store in the background, once it has an event at position `from`. `input` makes an
    /// input of what was found.
    fn read_store(
        &self,
        name: Arc<str>,
        group: Arc<Group>,
        (activity, from): (Activity, Position),
        read: impl Fn(&dyn NodeStore) -> Result<EventsUpTo, ReadError> + Send + Sync + 'static,
        input: impl FnOnce(Now, EventsUpTo) -> Input + Send + 'static,
    ) {
        self.0.loops.set_stopping(&name, group.settings.stop_loops);
        let groups = self.clone();
        let read = Arc::new(read);
        self.0.events.tasks().spawn_unboxed(async move {
            let Shared { machines, events, reads, troubles, .. } = &*groups.0;
            if events.reached(from).await.is_err() {
                return;
            }
            loop {
                // The semaphore is never closed.
                let permit = Arc::clone(reads).acquire_owned().await;
                let read = Arc::clone(&read);
                let found = events.with_store(move |store| {
                    let _permit = permit;
                    read(store)
                });
                match found.await {
                    Ok(Ok(found)) => {
                        troubles.succeeded(&name, activity);
                        return machines.tell(&name, input(machines.now(), found));
                    }
                    Ok(Err(error)) => troubles.failed(&name, activity, error.to_string()),
                    // The node stops.
                    Err(_) => return,
                }
                tokio::time::sleep(READ_AGAIN).await;
                if !matches!(groups.is_there(&name, Some(group.id)).await, Ok(true)) {
                    // The read may have failed once more after the group was deleted, so clear that
                    // error.
                    return troubles.succeeded(&name, activity);
                }
            }
        });
    }
}
