//! Small named values that are replaced as a whole: saga definitions, snapshots, reports.

use crate::log::LogError;

/// A collection of documents. Its calls block.
///
/// A name has 1 to 200 ASCII letters, digits and `. _ - : @`. A
/// reader sees the old content or the new one, never a part. Whether a change is durable on return
/// depends on the collection; after a crash, a document of any other collection may be missing,
/// old or damaged.
pub trait Documents: Send + Sync {
    /// The content; `None` if there is no such document.
    ///
    /// # Errors
    /// It could not be read.
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, LogError>;

    /// Adds or replaces a document.
    ///
    /// # Errors
    /// It is not known whether the document was changed.
    fn put(&self, name: &str, content: &[u8]) -> Result<(), LogError>;

    /// Removes a document, if it is there.
    ///
    /// # Errors
    /// It is not known whether the document was removed.
    fn remove(&self, name: &str) -> Result<(), LogError>;

    /// At most `limit` names after `after`, in the order of their bytes. Fewer mean the end.
    ///
    /// # Errors
    /// They could not be read.
    fn names(&self, after: &str, limit: usize) -> Result<Vec<String>, LogError>;
}
