//! Every node reads and writes the list of ended logins in the store itself, so a logout needs no
//! owner.

use std::{convert::Infallible, time::Duration};

use handfast_log::LogError;
use handfast_postgres::Store;
use tokio::time::sleep;

use super::state::State;
use crate::http::auth::ListStorage;

const READ_EVERY: Duration = Duration::from_secs(1);

impl ListStorage for Store {
    fn read_list(&self) -> Result<Option<Vec<u8>>, LogError> {
        self.ended_logins()
    }

    fn replace_list(&self, old: Option<&[u8]>, new: &[u8]) -> Result<bool, LogError> {
        self.replace_ended_logins(old, new)
    }
}

/// Keeps this node's copy of the list current. Bearer JWTs and open streams are judged by that
/// copy, and so are cookies while the store is down.
pub(super) async fn follow(state: &State) -> Infallible {
    loop {
        sleep(READ_EVERY).await;
        let auth = state.reloader.tokens().now();
        if auth.has_tokens() {
            auth.ended_logins().refresh().await;
        }
    }
}
