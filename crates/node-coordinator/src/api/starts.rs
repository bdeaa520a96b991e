//! Answers the stored sagas' questions about the transactions that start them.

use std::time::Duration;

use handfast_core::transaction::Index;
use handfast_node_base::platform::scope::Scope;

use super::Api;
use crate::{
    model::{Rejected, has_waited_before},
    telemetry::pending_starts::StartsByVersion,
};

/// How long a count waits for the sleeping runs after a start or a move. A share must respond
/// before its owner gives up.
const LOADED_WITHIN: Duration = Duration::from_secs(2);

impl Api {
    /// Whether a declared wait or delay has come before the delivery `start` of a transaction.
    pub async fn has_waited_before(&self, gid: &str, start: Index) -> Result<bool, Rejected> {
        Ok(has_waited_before(&self.runs.entries(gid).await?, start))
    }

    /// How many calls of this coordinator sleep in backlogs.
    pub fn sleeping_calls(&self) -> usize {
        self.execution.sleeping_calls()
    }

    /// The transactions of this coordinator that may still start a saga. Also returns whether all
    /// are counted: those that sleep are not, until they are loaded after a start or a move.
    pub async fn pending_starts(&self, scope: &Scope) -> Result<(StartsByVersion, bool), Rejected> {
        let is_complete = self.runs.wait_until_loaded(LOADED_WITHIN).await;
        // The table gets the changes of a turn after its responses have left.
        self.runs.ask_unless_store_is_down(|_| ()).await?;
        Ok((self.telemetry.troubles().pending_starts.within(scope), is_complete))
    }
}
