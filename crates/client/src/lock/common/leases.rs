//! The leases that sessions of this process hold.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;

use crate::lock::system::Wanted;

/// The leases that sessions of this process hold, by lock and request.
pub struct Leases<T>(Mutex<HashMap<(String, String), Place<T>>>);

/// The place of one lease. It is locked while the lease is acquired, so that the same request
/// waits for the result and does not get a second lease.
type Place<T> = Arc<tokio::sync::Mutex<Option<T>>>;

impl<T> Default for Leases<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> Leases<T> {
    /// The place for the lease of a request. Forgets leases that are not held any more.
    pub fn place(&self, wanted: &Wanted, is_held: impl Fn(&T) -> bool) -> Place<T> {
        let mut leases = self.0.lock();
        leases.retain(|_, place| {
            let free = Arc::strong_count(place) == 1;
            !free || place.try_lock().is_ok_and(|lease| lease.as_ref().is_some_and(&is_held))
        });
        Arc::clone(leases.entry(key(wanted)).or_default())
    }

    pub fn get(&self, wanted: &Wanted) -> Option<Place<T>> {
        self.0.lock().get(&key(wanted)).cloned()
    }

    pub fn remove(&self, wanted: &Wanted) -> Option<Place<T>> {
        self.0.lock().remove(&key(wanted))
    }
}

fn key(wanted: &Wanted) -> (String, String) {
    (wanted.lock.clone(), wanted.request.clone())
}
