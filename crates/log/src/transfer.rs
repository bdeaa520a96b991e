//! The content of a log in a form that does not depend on its engine.

use crate::log::LogError;

mod item;
mod order;

pub use item::{AgeNote, LogHead, LogItem, StreamHead};
pub use order::Order;
pub(crate) use order::unfit;

/// The content of a log or a store at one moment. It needs little memory, whatever the size is.
pub trait Export<T>: Send {
    /// About how many items there are in all, for a progress bar.
    fn estimate(&self) -> u64;

    /// The next item; `None` after the last one. Blocks.
    ///
    /// # Errors
    /// It could not be read. What was returned before is not complete.
    fn next(&mut self) -> Result<Option<T>, LogError>;
}

/// Fills a new log or store with the items of an [`Export`], in their order.
pub trait Import<T>: Send {
    /// Adds an item. Blocks.
    ///
    /// # Errors
    /// It could not be written, or does not fit the items before it.
    fn add(&mut self, item: T) -> Result<(), LogError>;

    /// Makes all items durable. Only then may the log or store be opened.
    ///
    /// # Errors
    /// The import is not complete.
    fn finish(self: Box<Self>, gap: Gap) -> Result<(), LogError>;
}

/// What the source of an import did after the export.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gap {
    /// Nothing, and it never will: this is a move.
    None,
    /// It may have gone on. That time is an accepted loss, so numbers skip ahead.
    Lost,
}
