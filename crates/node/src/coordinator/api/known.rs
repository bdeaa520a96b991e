//! Looks for many gids at once.

use crate::coordinator::{Coordinator, model::requests::Rejected};

impl Coordinator {
    /// The index of the first of these gids that a transaction has.
    pub(crate) async fn first_known(&self, gids: Vec<String>) -> Result<Option<usize>, Rejected> {
        if self.shares().is_some() {
            // The gids are spread over all shares, and one that is away must not stop all messages.
            return self.read(move |reader| reader.first_stored(&gids)).await;
        }
        self.ask(move |partition| {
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
