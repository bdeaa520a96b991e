//! The table `handfast_outbox_taken`, in which the node keeps copies of the rows that it takes.

use super::{OutboxConnection, OutboxFault, OutboxTable, SURVEY_TIMEOUT, in_time};

/// A page has one request of up to 1 MiB, or several shorter ones.
pub(crate) const PAGES_PER_READ: usize = 128;
/// More than a node can write between two surveys.
pub(crate) const PRUNED_AT_ONCE: usize = 4_096;
/// They change nothing, and fail without a right. No copy may be written that cannot be erased.
pub(crate) const COPIES_CHECKS: [&str; 3] = [
    "INSERT INTO handfast_outbox_taken SELECT * FROM handfast_outbox_taken WHERE 1 = 0",
    "UPDATE handfast_outbox_taken SET requests = requests WHERE 1 = 0",
    "DELETE FROM handfast_outbox_taken WHERE 1 = 0",
];

/// The copies of rows that the node has taken together.
pub struct CopiedPage {
    /// When, in ms since 1970. It rises with each page, and identifies it.
    pub taken_ms: i64,
    /// When the node's log had its last loss, in ms since 1970; 0 if it had none lately.
    pub loss_ms: i64,
    /// The gids by which it is found, separated by commas.
    pub gids: String,
    /// The rows, in the node's own format.
    pub requests: Vec<u8>,
}

impl OutboxTable {
    /// Checks the rights for copies. Returns `taken_ms` and `loss_ms` of the last page.
    ///
    /// # Errors
    /// No copies can be kept.
    pub async fn last_copy(&mut self) -> Result<Option<(i64, i64)>, OutboxFault> {
        ask!(self, self.statement_timeout, last_copy())
    }

    /// Adds a page.
    ///
    /// # Errors
    /// It may be stored or not.
    pub async fn add_copies(&mut self, page: &CopiedPage) -> Result<(), OutboxFault> {
        ask!(self, self.statement_timeout, add_copies(page))
    }

    /// The next pages; with `gids`, only those that have one of them. That reads all pages.
    ///
    /// # Errors
    /// The database could not be asked.
    pub async fn copies_after(
        &mut self,
        taken_ms: i64,
        gids: Option<&[&str]>,
    ) -> Result<Vec<CopiedPage>, OutboxFault> {
        ask!(self, SURVEY_TIMEOUT, copies_after(taken_ms, gids))
    }

    /// Gives a stored page other `requests`.
    ///
    /// # Errors
    /// It may have the old ones.
    pub async fn replace_copies(&mut self, page: &CopiedPage) -> Result<(), OutboxFault> {
        ask!(self, self.statement_timeout, replace_copies(page))
    }

    /// Deletes the oldest of the pages before this time.
    ///
    /// # Errors
    /// They may be deleted or not.
    pub async fn prune_copies(&mut self, taken_ms: i64) -> Result<(), OutboxFault> {
        ask!(self, SURVEY_TIMEOUT, prune_copies(taken_ms))
    }
}
