//! Applies the two conditions of a read that the store's index cannot: `until_ms` and
//! `correlationid`.
//!
//! The end time is converted to a position. The correlation id is in an event's metadata, so every
//! candidate event has to be inspected. Pages, followers and the reads of transactions all use this
//! type beside their filter.

use std::collections::BTreeMap;

use handfast_events::{
    NodeStore,
    store::{Position, ReadError, Recorded},
};
use handfast_node_base::problem::Problem;
use serde_json::value::RawValue;

use super::heads::attribute;
use crate::events::checks::bad_query;

/// The longest correlation id that can be asked for.
const CORRELATION_BYTES_MAX: usize = 1_024;

/// What a reader wants besides its filter. The default leaves nothing out.
#[derive(Clone, Debug, Default)]
pub(crate) struct Narrowing {
    pub(crate) until_ms: Option<u64>,
    pub(crate) correlationid: Option<String>,
}

impl Narrowing {
    /// # Errors
    /// No event can have that correlation id.
    pub(crate) fn new(
        until_ms: Option<u64>,
        correlationid: Option<String>,
    ) -> Result<Self, Problem> {
        if correlationid.as_ref().is_some_and(|id| !(1..=CORRELATION_BYTES_MAX).contains(&id.len()))
        {
            return bad_query(format!(
                "`correlationid` must have 1 to {CORRELATION_BYTES_MAX} bytes"
            ));
        }
        Ok(Self { until_ms, correlationid })
    }

    /// Refuses an end in time for a reader that waits for new events.
    pub(crate) fn check_endless(&self) -> Result<(), Problem> {
        match self.until_ms {
            Some(_) => bad_query("`until_ms` cannot be given with `wait_ms`, or with `follow`"),
            None => Ok(()),
        }
    }

    /// The first position that is too late.
    pub(crate) fn end(&self, store: &dyn NodeStore) -> Result<Position, ReadError> {
        self.until_ms.map_or(Ok(Position::MAX), |at_ms| Ok(store.position_before(at_ms)? + 1))
    }

    /// Whether an event has the correlation id, if one is wanted.
    pub(crate) fn correlates(&self, event: &Recorded<'_>) -> bool {
        let Some(wanted) = &self.correlationid else { return true };
        let Ok(metadata) = str::from_utf8(event.metadata) else { return false };
        // Most events are passed over without parsing. An escape can hide the text.
        if !metadata.contains(wanted.as_str()) && !metadata.contains('\\') {
            return false;
        }
        let fields: BTreeMap<String, &RawValue> =
            serde_json::from_str(metadata).unwrap_or_default();
        attribute(&fields, "correlationid").as_ref() == Some(wanted)
    }
}
