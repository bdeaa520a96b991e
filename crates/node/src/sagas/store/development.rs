//! In development, the number of a stored or deleted version can be used for other content.

use std::sync::atomic::Ordering;

use handfast_log::LogError;

use super::{Sagas, TOMBSTONE, VERSIONS_MAX, withdrawn};

impl Sagas {
    pub(crate) fn allow_replacing(&self) {
        self.allows_replacing.store(true, Ordering::Release);
    }

    pub(crate) fn allows_replacing(&self) -> bool {
        self.allows_replacing.load(Ordering::Acquire)
    }

    /// Removes a saga's tombstone. Documents that its deletion has left are removed first, or their
    /// versions would come back. The caller holds `adding`. Blocks.
    pub(super) fn forget_deletion(&self, saga: &str) -> Result<(), LogError> {
        let Some(highest) = self.highest_deleted(saga) else { return Ok(()) };
        let mut after = Some(String::new());
        while let Some(last) = after {
            let documents = self.documents.names(&last, VERSIONS_MAX)?;
            for document in &documents {
                if version_of(document, saga).is_some_and(|version| version <= highest) {
                    self.documents.remove(document)?;
                }
            }
            after = documents.into_iter().nth(VERSIONS_MAX - 1);
        }
        self.documents.remove(&format!("{saga}{TOMBSTONE}"))?;
        self.deleted.lock().remove(saga);
        Ok(())
    }
}

/// The version of this saga that a document defines or withdraws.
fn version_of(document: &str, saga: &str) -> Option<u32> {
    let rest = document.strip_prefix(saga)?.strip_prefix('.')?;
    rest.strip_suffix(withdrawn::SUFFIX).or(rest.strip_suffix(".json"))?.parse().ok()
}
