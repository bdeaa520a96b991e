//! A value that is read without a lock, and replaced only when a reload of the settings adds
//! resources. The coordinator reads its tables of resources for every branch, where a lock or a
//! reference count would be contended. So each change makes a new copy, and the old copies are kept
//! for their readers. That is why the number of changes is limited.

use std::{
    ops::Deref,
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
};

use parking_lot::Mutex;

/// How often a table can grow, after it was filled at the start.
pub(crate) const GROWTHS_MAX: usize = 1_000;

/// Dereferences to its newest version. All versions are kept, so a reader takes no lock, writes no
/// shared counter, and may keep its reference.
pub(crate) struct VersionedTable<T> {
    versions: Box<[OnceLock<Box<T>>]>,
    newest: AtomicUsize,
    writing: Mutex<()>,
}

impl<T> VersionedTable<T> {
    pub(crate) fn new(first: T) -> Self {
        let later = (0..=GROWTHS_MAX).map(|_| OnceLock::new());
        let versions = [OnceLock::from(Box::new(first))].into_iter().chain(later).collect();
        Self { versions, newest: AtomicUsize::new(0), writing: Mutex::new(()) }
    }

    /// Makes the next version from a copy of the newest.
    ///
    /// # Panics
    /// It has grown more than [`GROWTHS_MAX`] times already.
    pub(crate) fn grow(&self, change: impl FnOnce(&mut T))
    where
        T: Clone,
    {
        let _writing = self.writing.lock();
        let mut next = T::clone(self);
        change(&mut next);
        let at = self.newest.load(Ordering::Acquire) + 1;
        self.versions[at].get_or_init(|| Box::new(next));
        self.newest.store(at, Ordering::Release);
    }
}

impl<T> Deref for VersionedTable<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.versions[self.newest.load(Ordering::Acquire)].get().expect("it was set before")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_keeps_its_version_and_the_next_one_gets_the_newest() {
        let table = VersionedTable::new(0);
        let first: &usize = &table;
        (0..GROWTHS_MAX).for_each(|_| table.grow(|count| *count += 1));
        assert_eq!((*first, *table), (0, GROWTHS_MAX));
    }
}
