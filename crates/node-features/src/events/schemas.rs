//! The API for JSON schemas of event types: listing, showing, checking and registering them.
//!
//! A schema keeps malformed events out of the store, and its upcasters let readers get old events
//! in a newer version. `registry` stores the schemas, and `apply` uses them at appends and reads.

mod apply;
mod cancel;
mod history;
mod registry;

use handfast_node_base::problem::{Problem, codes};
use handfast_schema::Declared;
use handfast_wire as wire;

pub(super) use self::{apply::Schemas, registry::Registry};
use super::Events;

impl Events {
    /// The event types that have a schema.
    ///
    /// # Errors
    /// The node must not act.
    pub async fn list_schemas(&self) -> Result<wire::SchemaList, Problem> {
        self.check_active().await?;
        let all = self.schemas().now();
        let schemas = all.0.iter().filter(|(name, _)| self.scope().has_name(name));
        let schemas = schemas.map(|(name, versions)| (name.clone(), versions.last() as u32));
        Ok(wire::SchemaList { schemas: schemas.collect() })
    }

    /// All versions of an event type. As JSON, this is a [`wire::EventSchema`].
    ///
    /// # Errors
    /// The type has no schema.
    pub async fn show_schema(&self, event_type: String) -> Result<Declared, Problem> {
        self.scope().check_name("type", &event_type)?;
        self.check_active().await?;
        let schemas = self.schemas().now();
        let versions = schemas.with(&event_type, 1);
        let versions = versions.map_err(|why| Problem::new(&codes::NO_SUCH_SCHEMA, why))?;
        let versions = versions.all().cloned().collect();
        Ok(Declared { event_type, compatibility: Default::default(), versions })
    }

    /// Registers those versions that are new: all of them, or none. May be repeated.
    ///
    /// # Errors
    /// The schema is wrong, or does not fit the registered versions or the stored events.
    pub async fn add_schema(&self, schema: Declared) -> Result<wire::AcceptedSchema, Problem> {
        self.check_active().await?;
        registry::offer(self, schema, true).await
    }

    /// As [`Events::add_schema`], but registers nothing.
    ///
    /// # Errors
    /// As for [`Events::add_schema`].
    pub async fn check_schema(&self, schema: Declared) -> Result<wire::AcceptedSchema, Problem> {
        self.check_active().await?;
        registry::offer(self, schema, false).await
    }
}
