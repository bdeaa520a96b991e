//! Handles a request to append events: validates it, checks the data against the schemas, encrypts
//! personal data, and passes it to the store.
//!
//! Direct appends, delivered messages and the branches of transactions all pass through here, so
//! the same rules hold for each. A repeated append succeeds even if a newer schema would refuse it,
//! because its first response may have been lost.

use handfast_events::{
    limits,
    store::{Append, Check, Command, Expect, Refusal, Version},
};
use handfast_node_base::problem::{
    Problem, codes,
    events::{AppendParts, refused},
};
use handfast_runtime::stop_point;
use handfast_wire as wire;

use crate::events::{Events, checks};

impl Events {
    /// Appends events to one or more streams, if all checks hold. All of it happens, or nothing.
    /// The events are durable on return.
    ///
    /// # Errors
    /// The append is wrong, a check fails, or the store could not write.
    pub async fn append(&self, asked: wire::AppendEvents) -> Result<wire::AppendedEvents, Problem> {
        self.scope().check_appended(&asked)?;
        self.ownership().check().await?;
        if asked.events.is_empty() {
            return Err(Problem::new(&codes::BAD_EVENTS, "`events` has no events"));
        }
        let appended = self.admit_and_append(asked).await?;
        stop_point::reach("before_event_reply");
        Ok(appended)
    }

    pub(crate) async fn admit_and_append(
        &self,
        asked: wire::AppendEvents,
    ) -> Result<wire::AppendedEvents, Problem> {
        let (mut append, parts, admitted) = self.admit(asked).await?;
        if let Err(problem) = admitted {
            // The events may have been appended before the schema changed, and its answer was lost.
            // The store looks for the ids first, and otherwise appends nothing, as this check
            // fails.
            let never = Check::Stream { stream: "-".into(), expect: Expect::Version(Version::MAX) };
            append.checks = vec![never];
            let before = self.carry_out(Command::Append(append)).await;
            return match before {
                Ok(receipt) => Ok(parts.appended(receipt)),
                Err(Refusal::Conflict(_)) => Err(problem),
                Err(refusal) => Err(refused(refusal, &parts)),
            };
        }
        match self.append_in_scope(append).await {
            Ok(receipt) => Ok(parts.appended(receipt)),
            Err(refusal) => Err(refused(refusal, &parts)),
        }
    }

    /// The append that a branch of a transaction prepares.
    pub(crate) async fn admitted(
        &self,
        asked: wire::AppendEvents,
    ) -> Result<(Append, AppendParts), Problem> {
        let (append, parts, admitted) = self.admit(asked).await?;
        admitted.map(|()| (append, parts))
    }

    /// Validates a request. Returns its events also if they do not fit their schemas, or their
    /// personal data could not be erased: an earlier append of them may have been taken.
    async fn admit(
        &self,
        asked: wire::AppendEvents,
    ) -> Result<(Append, AppendParts, Result<(), Problem>), Problem> {
        let schemas = self.schemas().now();
        let (mut append, personal, parts) = checks::append(asked, &schemas)?;
        if personal.is_empty() && schemas.is_quick(&append.events) {
            let fits = schemas.check(&mut append.events);
            return Ok((append, parts, fits));
        }
        self.blocking(move |events, _| {
            let fits = schemas.check(&mut append.events);
            let fits = fits.and_then(|()| events.subjects().check_erasable(&personal));
            if fits.is_ok() && !personal.is_empty() {
                // No keys are made for an append that is refused anyway.
                limits::check_append(&append)?;
                events.subjects().seal(&personal, &mut append.events)?;
            }
            Ok((append, parts, fits))
        })
        .await?
    }
}
