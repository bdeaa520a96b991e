//! Waiting for a run whose start may still be in the outbox table.

use std::{fmt, time::Duration};

use crate::{Error, Handfast, Outcome, connection::backoff::Backoff};

const NO_SUCH_TRANSACTION: &str = "no_such_transaction";
const NOT_APPEARED: &str =
    "the run has not appeared yet: its start is not committed, or the node has not read it";

/// A run that appears at the node after the commit, and never after a rollback.
#[derive(Clone)]
pub struct Run {
    handfast: Handfast,
    gid: String,
}

impl Run {
    pub(super) fn new(handfast: Handfast, gid: String) -> Self {
        Self { handfast, gid }
    }

    /// The gid of the run.
    pub fn gid(&self) -> &str {
        &self.gid
    }

    /// As [`Handfast::wait`], but also waits for the run to appear. Commit first. When `timeout` is
    /// over, the result is [`Outcome::Unknown`], and the run may still begin.
    ///
    /// # Errors
    /// The node refuses to show the run, or is a node in this process that has ended. That says
    /// nothing about the run.
    pub async fn wait(&self, timeout: Duration) -> Result<Outcome, Error> {
        let mut backoff = Backoff::polling().within(timeout);
        let mut hf = self.handfast.clone();
        loop {
            // The retries of one read must not outlast the wait.
            hf.link.timeout = hf.link.timeout.min(backoff.left());
            let seen = match hf.outcome(&self.gid).await {
                Ok(Outcome::Unknown(unknown)) if unknown.paused_step().is_none() => unknown,
                Err(Error::NotFound(problem)) if problem.code == NO_SUCH_TRANSACTION => {
                    hf.unknown(&self.gid, NOT_APPEARED.into())
                }
                Err(error) if hf.link.is_node_away(&error) => {
                    hf.unknown(&self.gid, error.to_string())
                }
                known => return known,
            };
            if !backoff.wait().await {
                return Ok(Outcome::Unknown(seen));
            }
        }
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Run").field(&self.gid).finish()
    }
}
