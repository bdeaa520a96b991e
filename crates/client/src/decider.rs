//! State from events: load a stream, decide on a command, and append the new events.
//!
//! ```no_run
//! use handfast_client::{Handfast, decider::Decider};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Default)]
//! struct Show {
//!     sold: u32,
//! }
//!
//! #[derive(Serialize, Deserialize)]
//! enum Event {
//!     SeatsSold { seats: u32 },
//! }
//!
//! impl Decider for Show {
//!     type Command = u32;
//!     type Event = Event;
//!     type Refusal = &'static str;
//!
//!     fn decide(&self, seats: &u32) -> Result<Vec<Event>, &'static str> {
//!         match *seats <= 100 - self.sold {
//!             true => Ok(vec![Event::SeatsSold { seats: *seats }]),
//!             false => Err("sold out"),
//!         }
//!     }
//!
//!     fn evolve(&mut self, Event::SeatsSold { seats }: &Event) {
//!         self.sold += seats;
//!     }
//! }
//!
//! # async fn sell(hf: Handfast) -> Result<(), Box<dyn std::error::Error>> {
//! let shows = hf.repository::<Show>();
//! shows.execute("booking-81", "show-7", &2).await?;
//! println!("{} seats are sold", shows.load("show-7").await?.state.sold);
//! # Ok(())
//! # }
//! ```

mod execute;
mod load;
mod snapshots;

use serde::{Serialize, de::DeserializeOwned};

pub use self::{
    execute::Executed,
    load::{AsOf, Loaded},
    snapshots::Snapshots,
};
use crate::{
    Handfast,
    wire::{NewEvent, StoredEvent},
};

/// The state of a stream, and the rules for changing it. [`Default`] is the state without events.
pub trait Decider: Default {
    /// What somebody wants.
    type Command;
    /// What has happened: an enum with a variant for each event type.
    type Event: Serialize + DeserializeOwned;
    /// Why a command is refused.
    type Refusal;

    /// For event types with a schema: the versions that this code writes and reads. Types that are
    /// not named have the latest version, which changes when another one is registered.
    const SCHEMAS: &'static [(&'static str, u32)] = &[];

    /// The events that a command leads to. It is called again if the stream changes meanwhile, so
    /// it must have no other effect.
    ///
    /// # Errors
    /// The command is refused.
    fn decide(&self, command: &Self::Command) -> Result<Vec<Self::Event>, Self::Refusal>;

    /// Applies an event. The result must depend only on the state and the event.
    fn evolve(&mut self, event: &Self::Event);

    /// An event as it is appended. Implement this to add tags or personal data.
    ///
    /// # Errors
    /// It cannot be written as JSON.
    fn write(stream: &str, event: &Self::Event) -> Result<NewEvent, serde_json::Error> {
        NewEvent::of_variant(stream, event)
    }

    /// An event as it is applied. Implement this to use personal data, or to skip events (`None`).
    ///
    /// # Errors
    /// It is no event of this decider. The stream cannot be loaded then.
    fn read(event: &StoredEvent) -> Result<Option<Self::Event>, serde_json::Error> {
        event.variant().map(Some)
    }
}

/// The streams of a decider.
pub struct Repository<D> {
    hf: Handfast,
    snapshots: Option<snapshots::Settings<D>>,
}

crate::debug::by_name!([D] Repository<D>);

impl<D> Clone for Repository<D> {
    fn clone(&self) -> Self {
        Self { hf: self.hf.clone(), snapshots: self.snapshots }
    }
}

impl Handfast {
    /// Loads and changes streams with a decider.
    pub fn repository<D: Decider>(&self) -> Repository<D> {
        Repository { hf: self.clone(), snapshots: None }
    }
}

/// Why a stream was not loaded or changed. Nothing was appended, unless it is [`Error::Unknown`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error<R> {
    /// The decider refuses the command.
    #[error("{0}")]
    Refused(R),
    /// The events may have been appended. Execute the same command with the same id again.
    #[error("it is not known whether the events were appended: {0}")]
    Unknown(crate::Error),
    /// The node cannot be reached, or refuses the request. With the code `events_conflict`, the
    /// stream is closed, or others have changed it at each try until the client's timeout.
    #[error(transparent)]
    Node(#[from] crate::Error),
    /// The id belongs to an earlier command for another stream.
    #[error("the id of the command was used for stream `{0}`")]
    IdTaken(String),
    /// The decider cannot read a stored event.
    #[error("the event at position {position} cannot be read: {why}")]
    Unreadable {
        /// Its position.
        position: u64,
        /// What is wrong.
        why: String,
    },
    /// An event or a state cannot be written as JSON.
    #[error("it cannot be written as JSON: {0}")]
    Unwritable(#[from] serde_json::Error),
}
