//! The content of an event store in a form that does not depend on its engine.
//!
//! # The order of items
//!
//! 1. [`EventItem::Head`] is the first item, and comes once.
//! 2. [`Event`](EventItem::Event), [`Deleted`](EventItem::Deleted) and
//!    [`Skipped`](EventItem::Skipped) come in the order of their positions. The last of them has
//!    the position and the time of the head. One with an earlier time than the one before it is a
//!    [reset of the clock](crate::store::Reset::Clock).
//! 3. Every other item may come anywhere after the head, and once for its name.
//!
//! So a journal can give its records as it meets them, and tables can come one after the other.
//! Neither has to sort, or to remember what it has seen. [`Order`] checks an import.
//!
//! The last version of a stream is that of its last event, or the one before
//! [`first`](EventItem::Stream::first) if that is higher. No event is before `first`.

use crate::store::{Append, Event, Position, Version};

mod codec;
mod order;

pub use crate::record::{content_hash, id_hash};
pub use order::Order;

/// A piece of an event store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventItem {
    /// Where the store ends.
    Head {
        /// The last position that is used; 0 if none is.
        last: Position,
        /// The time at that position.
        at_ms: u64,
    },
    /// An event that can be read.
    Event {
        /// Its place in the order of all events.
        position: Position,
        /// Its place in its stream.
        version: Version,
        /// When it was appended.
        at_ms: u64,
        /// Its content.
        event: Event,
    },
    /// What remains of an event that was cut from its stream.
    Deleted {
        /// Its position.
        position: Position,
        /// Its version.
        version: Version,
        /// When it was appended.
        at_ms: u64,
        /// If it had an id.
        id: Option<DeletedId>,
    },
    /// No event has this position, or one between it and the item before: after a loss or a reset
    /// of the clock.
    Skipped {
        /// The last position that is used up.
        position: Position,
        /// The earliest time of the next event.
        at_ms: u64,
    },
    /// A stream that was cut or closed. Other streams have no item of their own.
    Stream {
        /// Its name.
        name: String,
        /// The first version that is not cut; at least 1.
        first: Version,
        /// Whether it takes no events.
        is_closed: bool,
    },
    /// The newest token of a lock, if it is above 0.
    Fence {
        /// The lock's name.
        lock: String,
        /// The lowest token that passes.
        token: u64,
    },
    /// A branch that is prepared. Its checks were true, and are not made again.
    Prepared {
        /// Its name.
        branch: String,
        /// When it was prepared.
        at_ms: u64,
        /// All that it appends.
        append: Append,
    },
    /// A branch that has committed, with its [receipt](crate::store::Receipt).
    Committed {
        /// Its name.
        branch: String,
        /// The position of its first event; 0 if it had none.
        first: Position,
        /// The version of each event.
        versions: Vec<Version>,
    },
    /// A branch that was rolled back.
    RolledBack {
        /// Its name.
        branch: String,
    },
}

/// By what a deleted event is recognised when it is sent again.
///
/// An event whose id has this hash is the same one if its content hash begins with `content`, and
/// its stream is cut beyond the deleted version. Otherwise its id is taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedId {
    /// The [`id_hash`] of its id.
    pub hash: u64,
    /// The beginning of its [`content_hash`]: up to four bytes, and maybe none.
    pub content: Vec<u8>,
}

impl EventItem {
    /// The position and the time of an item that has a place in the order of all events.
    pub fn place(&self) -> Option<(Position, u64)> {
        match self {
            Self::Event { position, at_ms, .. }
            | Self::Deleted { position, at_ms, .. }
            | Self::Skipped { position, at_ms } => Some((*position, *at_ms)),
            _ => None,
        }
    }
}
