//! Validates events as a node would, but without a store.
//!
//! The command line's import of streams uses this to find an invalid event before it appends the
//! first of many. It runs the node's own checks, with the schemas that the node has returned.

use handfast_events::limits::{self, Invalid};
use handfast_schema::{Declared, Versions};
use handfast_wire as wire;

use crate::events::{checks, schemas::Schemas, subjects::seal_for_nobody};

/// Checks events as a node with these schemas does.
#[derive(Default)]
pub struct Precheck(Schemas);

impl Precheck {
    /// Adds a schema that a node has returned.
    ///
    /// # Errors
    /// This version cannot read it.
    pub fn add_schema(&mut self, schema: &wire::EventSchema) -> Result<(), String> {
        let declared = serde_json::to_vec(schema).and_then(|it| serde_json::from_slice(&it));
        let Declared { event_type, versions, .. } = declared.map_err(|why| why.to_string())?;
        self.0.insert(event_type, Versions::stored(versions)?);
        Ok(())
    }

    /// Checks names, sizes and JSON, and with `knows_schema` also the schema or its absence.
    ///
    /// # Errors
    /// Why a node would refuse the event.
    pub fn check(&self, event: wire::NewEvent, knows_schema: bool) -> Result<(), String> {
        let invalid = |Invalid { field, why }| {
            format!("`{}` {why}", field.strip_prefix("events[0].").unwrap_or(&field))
        };
        let asked = wire::AppendEvents { events: vec![event], ..Default::default() };
        let (mut append, personal, _) = checks::append(asked, &self.0).map_err(invalid)?;
        seal_for_nobody(&personal, &mut append.events);
        limits::check_append(&append).map_err(invalid)?;
        let fits = if knows_schema { self.0.check(&mut append.events) } else { Ok(()) };
        fits.map_err(|problem| problem.line().replacen("`events[0]`", "the event", 1))
    }
}
