//! Reads and awaits the outcome of a gid, which may be that of a later try.

use std::time::Duration;

use super::retries::TRIES_MAX;
use crate::{Error, Handfast, Outcome, connection::backoff::Backoff};

/// The later tries whose outcome counts for an aborted gid.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Tries {
    /// An operator's restarts, and the tries of `run_with_retries`.
    All,
    /// For a block that asks for its own outcome, and must not get another caller's commit.
    Restarts,
}

impl Handfast {
    /// The outcome of a transaction. After a [restart](Self::restart), or a
    /// [retry](crate::Transaction::run_with_retries) of its block, it is that of the newest try.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub async fn outcome(&self, gid: &str) -> Result<Outcome, Error> {
        self.newest_outcome(gid, &mut gid.to_owned(), Tries::All).await
    }

    /// Polls for the [outcome](Self::outcome) until it is known, the run is
    /// [paused](crate::Unknown::paused_step), or `timeout` is over. Continues if the node is busy
    /// or does not answer.
    ///
    /// # Errors
    /// As [`get`](Self::get). If the node is busy or does not answer until the end, the result is
    /// [`Outcome::Unknown`] and not an error.
    pub async fn wait(&self, gid: &str, timeout: Duration) -> Result<Outcome, Error> {
        self.wait_following(gid, timeout, Tries::All).await
    }

    pub(crate) async fn wait_following(
        &self,
        gid: &str,
        timeout: Duration,
        tries: Tries,
    ) -> Result<Outcome, Error> {
        let mut backoff = Backoff::polling().within(timeout);
        let mut newest = gid.to_owned();
        loop {
            let seen = match self.newest_outcome(gid, &mut newest, tries).await {
                Ok(Outcome::Unknown(unknown)) if unknown.paused_step().is_none() => unknown,
                Err(e @ (Error::Unreachable { .. } | Error::NoAnswer { .. } | Error::Busy(_))) => {
                    self.unknown(gid, e.to_string())
                }
                known => return known,
            };
            if !backoff.wait().await {
                return Ok(Outcome::Unknown(seen));
            }
        }
    }

    /// `newest` is the newest try of `gid` that is known.
    pub(crate) async fn newest_outcome(
        &self,
        gid: &str,
        newest: &mut String,
        tries: Tries,
    ) -> Result<Outcome, Error> {
        for _ in 0..TRIES_MAX {
            let view = match self.get(newest).await {
                // The try may not have begun yet, or may have committed and be forgotten.
                Err(Error::NotFound(_)) if newest.as_str() != gid => break,
                read => read?,
            };
            let retried_as = view.later_try.clone().filter(|_| tries == Tries::All);
            let next = view.restarted_as.clone().or(retried_as);
            let outcome = Outcome::of(view, self.ask_at(newest));
            let Some(next) = next.filter(|_| outcome.is_aborted()) else { return Ok(outcome) };
            *newest = next;
        }
        let why = format!("it was restarted as {newest}, which the node does not show");
        Ok(Outcome::Unknown(self.unknown(gid, why)))
    }
}
