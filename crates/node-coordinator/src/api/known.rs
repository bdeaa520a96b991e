//! Finds with one lookup the first of several gids that belongs to a recorded transaction. The node
//! uses it to find the try of a retried run that still exists, since the log may have forgotten
//! earlier, aborted tries.
//!
//! A node that runs all transactions asks its own state machines. In a spread cluster the shared
//! log is read instead, so that one absent node does not stop the lookup.

use handfast_core::{
    share::Blocks,
    transaction::{PauseChange, Record},
};

use super::Api;
use crate::model::Rejected;

impl Api {
    /// Whether an operator has ended a pause of a transaction's delivery, by a retry or an edit.
    pub async fn was_resumed(&self, gid: &str) -> Result<bool, Rejected> {
        Ok(self.runs.entries(gid).await?.iter().any(|entry| {
            matches!(
                serde_json::from_str(&entry.body),
                Ok(Record::Stuck { pause: Some(PauseChange::Ends), .. } | Record::Edited { .. })
            )
        }))
    }

    /// The index of the first of these gids that a transaction has.
    pub async fn first_known(&self, gids: Vec<String>) -> Result<Option<usize>, Rejected> {
        if self.role.held_blocks() != Blocks::ALL {
            // The gids are spread over all shares, and one that is away must not stop all messages.
            return self
                .runs
                .read_unless_store_is_down(move |reader| reader.first_stored(&gids))
                .await;
        }
        self.runs
            .ask_unless_store_is_down(move |partition| {
                for (index, gid) in gids.iter().enumerate() {
                    if partition.look(gid)?.is_some_and(|(saved, _)| saved.known.is_some()) {
                        return Ok(Some(index));
                    }
                }
                Ok(None)
            })
            .await?
    }
}
