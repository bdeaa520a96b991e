//! The document of ended logins, which every node reads and writes without an epoch.
//!
//! It needs no fence: a writer replaces only the content that it has read, so no entry is lost.

use handfast_log::LogError;
use handfast_storage::{Collection, Part};

use super::Store;
use crate::args::arg;

impl Store {
    /// The content of [`Collection::ENDED_LOGINS`]; `None` if there is no such document.
    ///
    /// # Errors
    /// The store does not answer.
    pub fn ended_logins(&self) -> Result<Option<Vec<u8>>, LogError> {
        let sql = "SELECT content FROM {s}.document WHERE collection = $1 AND name = $2";
        let (collection, name) = key();
        let rows = self.0.database.query(sql, &[arg(&collection), arg(&name)])?;
        Ok(rows.first().map(|row| row.get(0)))
    }

    /// Writes that document durably, unless it has another content than `old`. Returns whether the
    /// write was acknowledged.
    ///
    /// # Errors
    /// It is not known whether the document was changed.
    pub fn replace_ended_logins(&self, old: Option<&[u8]>, new: &[u8]) -> Result<bool, LogError> {
        let sql = "INSERT INTO {s}.document AS known (collection, name, content) \
            SELECT $1, $2, $3 FROM {s}.durable($5) ON CONFLICT (collection, name) \
            DO UPDATE SET content = excluded.content WHERE known.content = $4 RETURNING true";
        let database = &self.0.database;
        let (collection, name) = key();
        let accept = database.settings().accept_unreplicated;
        let args = [arg(&collection), arg(&name), arg(&new), arg(&old), arg(&accept)];
        Ok(!database.query(sql, &args)?.is_empty())
    }
}

/// The columns `collection` and `name` of its row.
fn key() -> (&'static str, &'static [u8]) {
    (Part::Documents(Collection::State).name(), Collection::ENDED_LOGINS.as_bytes())
}
