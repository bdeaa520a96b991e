//! Appends a message of a transaction as an event, when the message is addressed to the event store
//! instead of a service or broker.
//!
//! The coordinator may deliver a message more than once. The event has the id of the message, so a
//! repeat appends nothing. `check_delivery` lets the coordinator refuse a message early that the
//! store would never take.

use std::collections::BTreeMap;

use handfast_core::{
    plan::Call,
    vote::{Proof, Reply},
};
use handfast_node_base::problem::{Problem, codes};
use handfast_wire::{AppendEvents, NewEvent, RawJson};

use crate::events::Events;

/// The attributes of a message that become keys of the event's `metadata`.
const METADATA: [&str; 4] = ["causationid", "correlationid", "source", "subject"];

impl Events {
    /// Appends the message of a call whose templates are filled in.
    pub(crate) async fn deliver(&self, call: &Call) -> Reply {
        let Err(problem) = async { self.admit_and_append(append_of(call)?).await }.await else {
            return Reply::Done(Proof::default());
        };
        match problem.wire() {
            error if error.code == codes::NOT_WRITTEN.name => Reply::Unknown(problem.line()),
            error if error.retryable => Reply::Unsent(problem.line()),
            _ => Reply::Broken(problem.line()),
        }
    }

    /// Checks a message against the store's limits and, if it `is_complete`, against its schema.
    ///
    /// # Errors
    /// The store would not take it.
    pub async fn check_delivery(&self, call: &Call, is_complete: bool) -> Result<(), Problem> {
        let append = within_limits(call)?;
        if is_complete {
            self.admitted(append).await?;
        }
        Ok(())
    }
}

/// The append of a message, if that is within the store's limits.
pub(crate) fn within_limits(call: &Call) -> Result<AppendEvents, Problem> {
    let append = append_of(call)?;
    let checked = crate::events::checks::append(append.clone(), &Default::default())?.0;
    handfast_events::limits::check_append(&checked)?;
    Ok(append)
}

fn append_of(call: &Call) -> Result<AppendEvents, Problem> {
    let bad = |why| Problem::new(&codes::BAD_EVENTS, format!("it is no message: {why}"));
    let mut message: BTreeMap<String, RawJson> = serde_json::from_str(&call.body).map_err(bad)?;
    let mut text = |name: &str| message.remove(name).and_then(|it| it.read::<String>().ok());
    let id = text("id");
    let event_type = text("type").unwrap_or_default();
    let time = text("time");
    let data = message.remove("data").unwrap_or_default();
    message.retain(|name, _| METADATA.contains(&name.as_str()));
    let stream = call.path.clone();
    let metadata = RawJson::of(&message).map_err(bad)?;
    let event = NewEvent { stream, event_type, id, time, data, metadata, ..NewEvent::default() };
    Ok(AppendEvents { events: vec![event], ..AppendEvents::default() })
}
