//! Applies the registered schemas to events.
//!
//! An append is validated here, and each event is marked with the schema version that it fits. A
//! read upcasts here: it converts an event's data from that version to the one that the reader
//! wants, so stored events never need to be rewritten.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use handfast_events::store::{Event, Recorded};
use handfast_node_base::problem::{Problem, codes};
use handfast_schema::{QUICK_STEPS_MAX, Versions};
use handfast_wire::Upcast;

/// The steps that each event adds to a check that counts as quick: enough for small events with a
/// usual schema, for which another thread would cost more than it saves.
const EVENT_STEPS: usize = 10_000;

/// The schemas of all event types at one moment.
#[derive(Clone, Default)]
pub(crate) struct Schemas(pub(super) BTreeMap<String, Arc<Versions>>);

impl Schemas {
    /// The versions of a type, if this one is among them.
    pub(super) fn with(&self, event_type: &str, version: u32) -> Result<&Versions, String> {
        let versions = self.0.get(event_type);
        let versions = versions.ok_or_else(|| format!("`{event_type}` has no schema"))?;
        match versions.last() {
            last if (1..=last).contains(&(version as usize)) => Ok(versions),
            last => Err(format!("`{event_type}` has no version {version}; the latest is {last}")),
        }
    }

    pub(crate) fn insert(&mut self, event_type: String, versions: Versions) {
        self.0.insert(event_type, Arc::new(versions));
    }

    pub(crate) fn has(&self, event_type: &str) -> bool {
        self.0.contains_key(event_type)
    }

    /// Whether [`Schemas::check`] is quick enough for a thread that serves requests.
    pub(crate) fn is_quick(&self, events: &[Event]) -> bool {
        let steps = events.iter().filter_map(|event| {
            let versions = self.0.get(&event.event_type)?;
            let version = if event.schema == 0 { versions.last() } else { event.schema as usize };
            Some(versions.cost(version) * event.data.len())
        });
        steps.sum::<usize>() <= QUICK_STEPS_MAX + events.len() * EVENT_STEPS
    }

    /// Checks new events, and notes in each the version that it fits.
    pub(crate) fn check(&self, events: &mut [Event]) -> Result<(), Problem> {
        for (index, Event { event_type, schema, data, .. }) in events.iter_mut().enumerate() {
            if *schema == 0 {
                let Some(versions) = self.0.get(event_type) else { continue };
                *schema = versions.last() as u32;
            }
            let refused =
                |why| Problem::new(&codes::SCHEMA_MISMATCH, format!("`events[{index}]`{why}"));
            let versions = self.with(event_type, *schema);
            let versions = versions
                .map_err(|why| refused(format!(": {why}")).cure(codes::NO_SUCH_SCHEMA.cure))?;
            versions.check(*schema as usize, json(data)).map_err(|why| {
                let why = why.join("; ");
                refused(format!(" does not fit version {schema} of `{event_type}`: {why}"))
            })?;
        }
        Ok(())
    }

    /// Checks that the versions exist that a reader wants.
    pub(crate) fn check_upcast(&self, upcast: &Upcast) -> Result<(), Problem> {
        let Upcast::To(wanted) = upcast else { return Ok(()) };
        let checked = wanted.iter().try_for_each(|(name, to)| self.with(name, *to).map(drop));
        checked.map_err(|why| Problem::new(&codes::NO_SUCH_SCHEMA, format!("`upcast`: {why}")))
    }

    /// Checks that the schema of a stored event is there. Without it, old data would pass for new.
    pub(crate) fn check_known(&self, event: &Recorded<'_>) -> Result<(), Problem> {
        if event.schema == 0 {
            return Ok(());
        }
        self.with(event.event_type, event.schema).map(drop).map_err(|why| {
            let detail = format!("the schema of the event at position {} is lost", event.position);
            let cure = "Put back the directory `events/schemas`, or register the same file again.";
            Problem::new(&codes::NO_SUCH_SCHEMA, format!("{detail}: {why}")).cure(cure)
        })
    }

    /// The data of an event for a reader, and its version: 0 if its type has no schema.
    pub(crate) fn try_upcast<'a>(
        &'a self,
        event: &Recorded<'a>,
        upcast: &Upcast,
    ) -> Result<(Cow<'a, [u8]>, usize), Problem> {
        let Some(versions) = self.0.get(event.event_type) else {
            return Ok((event.data.into(), event.schema as usize));
        };
        let from = written_in(event);
        let to = match upcast {
            Upcast::Latest => versions.last(),
            Upcast::None => from,
            Upcast::To(to) => to.get(event.event_type).map_or(versions.last(), |to| *to as usize),
        };
        match versions.upcast(json(event.data), from, to) {
            Ok(Cow::Owned(data)) => Ok((data.into_bytes().into(), to)),
            Ok(_) if from <= to || versions.is_also(from, to) => Ok((event.data.into(), to)),
            Ok(_) => Ok((event.data.into(), from)),
            Err(why) => {
                let position = event.position;
                let detail = format!("version {to} cannot read the event at position {position}");
                let cure = "Read it with `upcast=none`, or in an earlier version.";
                Err(Problem::new(&codes::SCHEMA_INCOMPATIBLE, format!("{detail}: {why}"))
                    .cure(cure))
            }
        }
    }
}

/// The version of a stored event. Those from before the first schema count as version 1.
pub(super) fn written_in(event: &Recorded<'_>) -> usize {
    event.schema.max(1) as usize
}

/// The data of an event as JSON. Null is stored as nothing.
pub(super) fn json(data: &[u8]) -> &str {
    if data.is_empty() { "null" } else { str::from_utf8(data).unwrap_or_default() }
}
