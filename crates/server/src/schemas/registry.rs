//! The registered schemas: a stream for each event type, with an event for each version.

use std::{
    collections::BTreeMap,
    error::Error,
    path::Path,
    sync::{Arc, PoisonError, RwLock},
};

use handfast_client::wire::AcceptedSchema;
use handfast_events::{
    Engine, Store as _, limits,
    query::Filter,
    store::{Append, Event},
};
use handfast_log::LogError;
use handfast_runtime::stop_point;
use handfast_schema::{Declared, Refused, Version, Versions};
use tokio::sync::Mutex;

use super::{Schemas, history};
use crate::{
    events::{Events, SideStore, flow},
    http::{Problem, codes},
};

/// The directory within that of the events, so that a copy of the events has their schemas.
const DIR: &str = "schemas";
/// Most event types with a schema.
const TYPES_MAX: usize = 10_000;
/// Most parts of all schemas together. All of them are in memory.
const PARTS_MAX: usize = 1_000_000;

/// The schemas of a node.
pub(crate) struct Registry {
    store: SideStore,
    now: RwLock<Arc<Schemas>>,
    /// One schema is checked at a time.
    turn: Arc<Mutex<()>>,
}

impl Registry {
    /// Reads the schemas that belong to the events in this directory.
    pub(crate) fn open(events: &Path) -> Result<Self, LogError> {
        let dir = events.join(DIR);
        let store = SideStore::open(dir.clone())?;
        let now = store.engine().map(|engine| read(&engine)).transpose();
        let now = now.map_err(|why| LogError::Damaged { file: dir, what: why.to_string() })?;
        Ok(Self {
            store,
            now: RwLock::new(Arc::new(now.unwrap_or_default())),
            turn: Arc::default(),
        })
    }

    pub(crate) fn now(&self) -> Arc<Schemas> {
        Arc::clone(&self.now.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn close(&self) {
        self.store.close();
    }

    /// Stores the versions of a type after the `known` ones, and then uses them.
    fn keep(&self, schemas: Schemas, event_type: &str, known: usize) -> Result<(), Problem> {
        let events = schemas.0[event_type].all().skip(known).map(|version| Event {
            stream: event_type.into(),
            event_type: "Registered".into(),
            data: serde_json::to_vec(version).expect("its keys are texts"),
            ..Event::default()
        });
        self.store.append(Append { events: events.collect(), ..Append::default() })?;
        stop_point::reach("after_schema_sync");
        *self.now.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(schemas);
        Ok(())
    }
}

fn read(engine: &Engine) -> Result<Schemas, Box<dyn Error>> {
    let (mut types, mut after) = (BTreeMap::<String, Vec<_>>::new(), 0);
    while after < engine.last_position() {
        after = engine.read(after, &Filter::default(), 1_000, &mut |event| {
            let version = serde_json::from_slice::<Version>(event.data);
            types.entry(event.stream.into()).or_default().push(version);
            flow(true)
        })?;
    }
    let mut schemas = Schemas::default();
    for (name, versions) in types {
        let versions = versions.into_iter().collect::<Result<Vec<_>, _>>()?;
        schemas.0.insert(name, Arc::new(Versions::stored(versions)?));
    }
    Ok(schemas)
}

/// Checks a schema, and registers its new versions if `keeps`.
pub(super) async fn offer(
    events: Events,
    declared: Declared,
    keeps: bool,
) -> Result<AcceptedSchema, Problem> {
    limits::name("type", &declared.event_type).map_err(|why| bad(why.to_string()))?;
    let (turn, reader) = (Arc::clone(&events.schemas().turn).lock_owned().await, events.clone());
    let offer = move |store: &Engine| {
        // The work goes on if the caller hangs up.
        let _turn = turn;
        let mut schemas = Schemas::clone(&events.schemas().now());
        let known = schemas.0.get(&declared.event_type).cloned().unwrap_or_default();
        let (versions, events_tried) = checked(&events, store, &declared, &known)?;
        let (version, new) = (versions.last() as u32, (versions.last() - known.last()) as u32);
        let event_type = declared.event_type;
        schemas.0.insert(event_type.clone(), Arc::new(versions));
        check_room(&schemas)?;
        if keeps && new > 0 {
            events.schemas().keep(schemas, &event_type, known.last())?;
            events.refresh();
            tracing::info!(event_type, version, "a schema was registered");
        }
        Ok(AcceptedSchema { event_type, version, new, events_tried })
    };
    reader.read(offer).await?
}

/// All versions of a type, and how many stored events were tried with the new ones.
fn checked(
    events: &Events,
    store: &Engine,
    declared: &Declared,
    known: &Versions,
) -> Result<(Versions, u64), Problem> {
    let try_on = |versions: &Versions| {
        history::try_on(events, store, &declared.event_type, versions, known.last())
    };
    let refused = match declared.after(known) {
        Ok(versions) if versions.last() == known.last() => return Ok((versions, 0)),
        Ok(versions) => return try_on(&versions).map(|tried| (versions, tried)),
        Err(refused) => refused,
    };
    let detail = refused.to_string();
    let Refused::Incompatible(reasons) = refused else {
        let is_changed = matches!(refused, Refused::Changed(_));
        return Err(if is_changed {
            Problem::new(&codes::SCHEMA_CHANGED, detail)
        } else {
            bad(detail)
        });
    };
    // A stored event says more than an example that was made up.
    let count = reasons.first().map_or(0, |reason| reason.reader.max(reason.writer));
    let versions = declared.versions.iter().take(count).map(|version| Version {
        compatibility: version.compatibility.or(Some(declared.compatibility)),
        ..version.clone()
    });
    let real = Versions::stored(versions).ok().and_then(|versions| try_on(&versions).err());
    Err(real.unwrap_or_else(|| Problem::new(&codes::SCHEMA_INCOMPATIBLE, detail)))
}

fn check_room(Schemas(types): &Schemas) -> Result<(), Problem> {
    if types.len() > TYPES_MAX {
        return Err(bad(format!("{TYPES_MAX} event types have a schema, which is the limit")));
    }
    match types.values().map(|versions| versions.parts()).sum() {
        ..=PARTS_MAX => Ok(()),
        parts => {
            Err(bad(format!("all schemas would have {parts} parts; the limit is {PARTS_MAX}")))
        }
    }
}

fn bad(why: String) -> Problem {
    Problem::new(&codes::BAD_SCHEMA, why)
}
