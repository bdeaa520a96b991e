//! Remembers the current errors that keep consumer groups from getting their next events.
//!
//! Groups read the store in the background, so no caller receives these errors. The API shows them
//! as the group's `trouble`. Each activity of a group has its own entry, which stays until that
//! activity succeeds.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use super::SubscriptionPart;

/// An activity of a group that can fail. One activity may go on working while another fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    /// The search for new events.
    New,
    /// The search for the events of a key that is behind.
    Key,
    /// Reading the full events for a worker.
    Bodies,
    /// A part of the subscription that owns the group.
    Subscription(SubscriptionPart),
}

type ByGroup = BTreeMap<Arc<str>, BTreeMap<Activity, String>>;

/// The last error of each activity of each group, until it succeeds.
#[derive(Default)]
pub(super) struct Troubles(Mutex<ByGroup>);

impl Troubles {
    pub fn failed(&self, group: &Arc<str>, activity: Activity, error: String) {
        tracing::error!(group = &**group, error, "events could not be read");
        self.put(group, activity, error);
    }

    /// Records an error without logging it, and returns the previous error.
    pub fn put(&self, group: &Arc<str>, activity: Activity, error: String) -> Option<String> {
        self.0.lock().entry(Arc::clone(group)).or_default().insert(activity, error)
    }

    pub fn succeeded(&self, group: &str, activity: Activity) {
        let mut all = self.0.lock();
        if let Some(errors) = all.get_mut(group) {
            errors.remove(&activity);
            if errors.is_empty() {
                all.remove(group);
            }
        }
    }

    /// Removes the errors of a deleted group.
    pub fn forget(&self, group: &str) {
        self.0.lock().remove(group);
    }

    pub fn of(&self, group: &str) -> Option<String> {
        self.0.lock().get(group)?.values().next().cloned()
    }
}
