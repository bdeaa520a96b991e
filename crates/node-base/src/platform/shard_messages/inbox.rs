//! Parses a batch of commit-protocol messages that a node or a shard has received from a peer. A
//! message that cannot be parsed or delivered is dropped, which the protocols allow. Such messages
//! are counted, and each reason is logged once, so that an operator can find a peer with a wrong
//! name or version.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU64, Ordering},
};

use handfast_core::protocol::Message;
use handfast_participants::http::wire::MESSAGES_MAX;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::problem::{Problem, codes};

/// Messages from peers.
// Each message is parsed by itself, so that one from a later version does not cause the others to
// be dropped.
#[derive(Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Messages))]
pub struct Incoming {
    /// At most 64, in the format of docs/internals/participant-protocol.md.
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<Object>))]
    messages: Vec<Box<RawValue>>,
}

impl Incoming {
    /// Checks that there are not too many messages.
    ///
    /// # Errors
    /// The response if there are.
    pub fn check(&self) -> Result<(), Problem> {
        let count = self.messages.len();
        if count <= MESSAGES_MAX {
            return Ok(());
        }
        let detail = format!("{count} messages; the limit is {MESSAGES_MAX}");
        Err(Problem::new(&codes::WRONG_SHAPE, detail))
    }

    /// The messages that can be parsed. The others are dropped, which the protocols allow.
    pub fn understood(&self, strangers: &Strangers) -> Vec<Message> {
        let understood = self.messages.iter().filter_map(|one| {
            let message = serde_json::from_str(one.get());
            if message.is_err() {
                let why = "unexpected message: does its sender run another version?";
                strangers.dropped(why.into());
            }
            message.ok()
        });
        understood.collect()
    }
}

/// Counts the dropped messages: their sender or receiver is not known, or they cannot be parsed.
#[derive(Default)]
pub struct Strangers {
    messages: AtomicU64,
    logged: Mutex<BTreeSet<String>>,
}

impl Strangers {
    /// Most reasons that are logged; after that, messages are only counted.
    const LOGGED_MAX: usize = 64;

    /// Counts a dropped message, and logs each reason once.
    pub fn dropped(&self, why: String) {
        self.messages.fetch_add(1, Ordering::Relaxed);
        let mut logged = self.logged.lock();
        if logged.len() < Self::LOGGED_MAX && !logged.contains(&why) {
            tracing::warn!(why, "messages are dropped");
            logged.insert(why);
        }
    }

    /// How many messages were dropped so far.
    pub fn messages(&self) -> u64 {
        self.messages.load(Ordering::Relaxed)
    }
}
