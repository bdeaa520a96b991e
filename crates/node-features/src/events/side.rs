//! Gives access to a small internal event store beside the users' one.
//!
//! Schemas, retention rules and the encryption keys of subjects each have such a store, because the
//! node must never lose them. A store is created by its first append, so a node that uses none of
//! these features has none.

use std::{fmt::Display, sync::Arc};

use handfast_events::{
    NodeStore,
    store::{Append, Command, ReadError, Receipt, Refusal},
};
use handfast_log::LogError;
use handfast_runtime::now_ms;
use handfast_storage::{Part, Storage, StoreName};

/// One store of a storage.
pub(super) struct SideStore {
    pub storage: Arc<dyn Storage>,
    pub name: StoreName,
}

impl SideStore {
    /// The store for reading; `None` if nothing was ever appended.
    pub(super) fn get(&self) -> Option<Arc<dyn NodeStore>> {
        self.storage.store(self.name)
    }

    /// Appends durably. Blocks.
    pub(super) fn append(&self, append: Append) -> Result<Receipt, Refusal> {
        let store = self.storage.make_store(self.name);
        let store = store.map_err(|error| Refusal::Unwritten(Arc::new(error)))?;
        store.carry_out(Command::Append(append), now_ms())
    }

    /// The error of an opening that cannot read the store.
    pub(super) fn unreadable(&self, error: ReadError, cure: &str) -> LogError {
        match error {
            ReadError::Log(error) => error,
            damage => self.damaged(damage, cure),
        }
    }

    /// The error of an opening that cannot use what the store holds.
    pub(super) fn damaged(&self, cause: impl Display, cure: &str) -> LogError {
        let name = Part::Store(self.name);
        let storage = self.storage.location();
        LogError::Unusable {
            location: format!("the store `{name}` in {storage}"),
            cause: format!("it is damaged: {cause}"),
            cure: cure.into(),
        }
    }
}
