//! Looks for many gids at once.

use handfast_core::share::Blocks;

use super::Api;
use crate::model::Rejected;

impl Api {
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
