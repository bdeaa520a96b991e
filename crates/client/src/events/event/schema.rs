//! The schemas of events.

use std::time::Duration;

use hyper::Method;

use crate::{
    Error, Handfast,
    connection::{
        http::{Ask, Call},
        link::{escape, json},
    },
    wire::{AcceptedSchema, EventSchema, SchemaList},
};

/// How long the node may try a schema on stored events.
const TRY_WITHIN: Duration = Duration::from_secs(3_600);

impl Handfast {
    /// Registers those versions of a schema that are new: all of them, or none.
    ///
    /// # Errors
    /// Nothing has changed, unless there was [no answer](Error::NoAnswer).
    pub async fn add_schema(&self, schema: &EventSchema) -> Result<AcceptedSchema, Error> {
        self.changed(self.send_schema("/v1/schemas", schema).await, |_| false)
    }

    /// Checks a schema as [`add_schema`](Self::add_schema) does, and registers nothing.
    ///
    /// # Errors
    /// Why it would be refused.
    pub async fn check_schema(&self, schema: &EventSchema) -> Result<AcceptedSchema, Error> {
        self.link.parsed(self.send_schema("/v1/schemas:check", schema).await)
    }

    /// The schema of an event type.
    ///
    /// # Errors
    /// [`Error::NotFound`]: it has none.
    pub async fn schema(&self, event_type: &str) -> Result<EventSchema, Error> {
        self.link.read(format!("/v1/schemas/{}", escape(event_type))).await
    }

    /// The event types that have a schema.
    ///
    /// # Errors
    /// They could not be read.
    pub async fn list_schemas(&self) -> Result<SchemaList, Error> {
        self.link.read("/v1/schemas".into()).await
    }

    async fn send_schema(&self, path: &str, schema: &EventSchema) -> Call {
        let (path, body, patience) = (path.into(), Some(json(schema)), self.link.timeout);
        let ask = Ask::new(Method::POST, path, body, TRY_WITHIN, patience);
        let ask = ask.because(self.link.reason.clone());
        self.link.transport.call(&ask).await
    }
}
