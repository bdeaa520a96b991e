//! A withdrawn version has an empty document beside its own, which stays for the runs that name it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering,
};

use handfast_log::LogError;

use super::{NotKept, Sagas, StoredVersion, Versions, document_name, io_error};

/// The end of that document's name.
pub(super) const SUFFIX: &str = ".withdrawn.json";

impl StoredVersion {
    pub(crate) fn is_withdrawn(&self) -> bool {
        self.is_withdrawn.load(Ordering::Acquire)
    }

    pub(super) fn set_withdrawn(&self, is_withdrawn: bool) {
        self.is_withdrawn.store(is_withdrawn, Ordering::Release);
    }

    fn withdrawal_name(&self) -> String {
        format!("{}.{}{SUFFIX}", self.saga.definition.name, self.saga.definition.version)
    }
}

impl Sagas {
    pub(crate) fn has_withdrawn(&self, name: &str) -> bool {
        self.lock().get(name).is_some_and(|all| all.values().any(|saga| saga.is_withdrawn()))
    }

    /// Withdraws a version durably. Blocks.
    pub(in crate::sagas) fn withdraw(&self, saga: &StoredVersion) -> Result<(), NotKept> {
        let _adding = self.adding.lock();
        self.documents.put(&saga.withdrawal_name(), b"{}").map_err(io_error)?;
        saga.set_withdrawn(true);
        Ok(())
    }

    /// Brings a version back if it is withdrawn. The caller holds `adding`. Blocks.
    pub(super) fn end_withdrawal(&self, saga: &StoredVersion) -> Result<(), NotKept> {
        if saga.is_withdrawn() {
            self.documents.remove(&saga.withdrawal_name()).map_err(io_error)?;
            saga.set_withdrawn(false);
            tracing::warn!(
                saga = saga.saga.definition.name,
                version = saga.saga.definition.version,
                "a withdrawn version was applied again, so it is no longer withdrawn"
            );
        }
        Ok(())
    }

    /// Replaces all versions in memory. Readers see them and their withdrawals change together.
    pub(super) fn install(&self, read: BTreeMap<String, Versions>, withdrawals: &BTreeSet<String>) {
        let mut kept = self.lock();
        for saga in read.values().flat_map(Versions::values) {
            saga.set_withdrawn(withdrawals.contains(&saga.withdrawal_name()));
        }
        *kept = read;
    }

    /// Removes the documents of a deleted version. Blocks.
    pub(super) fn remove_documents(&self, saga: &StoredVersion) -> Result<(), LogError> {
        self.documents.remove(&document_name(&saga.saga))?;
        if saga.is_withdrawn() {
            self.documents.remove(&saga.withdrawal_name())?;
        }
        Ok(())
    }
}
