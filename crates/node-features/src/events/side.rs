//! A small event store beside the users' one, for what the node itself must never lose: schemas,
//! retention rules, and the keys of subjects. It is made by its first append.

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
        let (name, storage) = (Part::Store(self.name), self.storage.location());
        LogError::Unusable {
            location: format!("the store `{name}` in {storage}"),
            cause: format!("it is damaged: {cause}"),
            cure: cure.into(),
        }
    }
}
