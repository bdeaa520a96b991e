//! Why groups cannot get their next events, for operators.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use super::Side;

/// A reason for which a group reads the store. One may go on working while another fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reading {
    /// It looks for new events.
    New,
    /// It looks for the events of a key that is behind.
    Key,
    /// A worker gets events.
    Bodies,
    /// The group is that of a subscription, which does not go on.
    Subscription(Side),
}

type ByGroup = BTreeMap<Arc<str>, BTreeMap<Reading, String>>;

/// The last error of each reading, until it succeeds.
#[derive(Default)]
pub(super) struct Troubles(Mutex<ByGroup>);

impl Troubles {
    pub fn failed(&self, group: &Arc<str>, reading: Reading, error: String) {
        tracing::error!(group = &**group, error, "events could not be read");
        self.put(group, reading, error);
    }

    /// Returns the error before it.
    pub fn put(&self, group: &Arc<str>, reading: Reading, error: String) -> Option<String> {
        self.0.lock().entry(Arc::clone(group)).or_default().insert(reading, error)
    }

    pub fn succeeded(&self, group: &str, reading: Reading) {
        let mut all = self.0.lock();
        if let Some(errors) = all.get_mut(group) {
            errors.remove(&reading);
            if errors.is_empty() {
                all.remove(group);
            }
        }
    }

    /// The group is deleted.
    pub fn forget(&self, group: &str) {
        self.0.lock().remove(group);
    }

    pub fn of(&self, group: &str) -> Option<String> {
        self.0.lock().get(group)?.values().next().cloned()
    }
}
