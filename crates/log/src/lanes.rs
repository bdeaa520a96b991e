//! Ordered queues in a log that several nodes write, each to the streams of its own blocks.
//!
//! A place in a queue follows from the records of its stream, and changes in the same append.

use std::sync::Arc;

use handfast_core::{machine::Queued, share::Blocks};

use crate::log::{LogError, Position};

/// The queues, as one writer uses them. Each call that can fail does so as
/// [`Log::append`](crate::Log::append) does.
pub trait Lanes {
    /// With the next append, which must change this stream, it has exactly these places. One that
    /// it had stays where it is. A new one is behind all whose appends were acknowledged before.
    fn set(&mut self, stream: &Arc<str>, queued: Vec<Queued>);

    /// The front of each of these queues. A first of this writer's blocks gets its turn.
    ///
    /// # Errors
    /// See the trait.
    fn fronts(&mut self, keys: &[Arc<str>]) -> Result<Vec<Front>, LogError>;

    /// The blocks whose streams are older than the queues, or were imported. Nobody gets a turn
    /// until all of them are [filled in](Lanes::fill).
    ///
    /// # Errors
    /// See the trait.
    fn unfilled(&mut self) -> Result<Blocks, LogError>;

    /// Adds all places of such blocks, each with the position at which it was entered.
    ///
    /// # Errors
    /// See the trait.
    fn fill(&mut self, blocks: Blocks, places: &[Entered]) -> Result<(), LogError>;
}

/// A stream, one of its places, and the position of the record by which it got there.
pub type Entered = (Arc<str>, Queued, Position);

/// The beginning of a queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Front {
    /// The stream and the branch of the first; `None` if the queue is empty.
    pub first: Option<(Arc<str>, u8)>,
    /// Whether it is the turn of the first. It then stays the first until it leaves.
    pub has_turn: bool,
    /// The stream of the second.
    pub second: Option<Arc<str>>,
}
