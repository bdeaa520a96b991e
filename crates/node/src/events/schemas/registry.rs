//! The registered schemas: a stream for each event type, with an event for each version.

use std::{
    collections::BTreeMap,
    error::Error,
    path::Path,
    sync::{
        Arc, PoisonError, RwLock,
        atomic::{AtomicUsize, Ordering},
    },
};

use handfast_wire::AcceptedSchema;
use handfast_events::{
    Engine, Store as _, limits,
    query::Filter,
    store::{Append, Event},
};
use handfast_log::LogError;
use handfast_runtime::stop_point;
use handfast_schema::{Declared, Refused, Version, Versions};
use tokio::sync::Mutex;

use super::{
    Schemas,
    cancel::{self, Cancel},
    history,
};
use crate::{
    events::{Events, SideStore, flow},
    problem::{Problem, codes},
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
    /// The parts of all schemas.
    parts: AtomicUsize,
    /// One schema is registered at a time.
    adding: Arc<Mutex<()>>,
    /// One is only checked at a time. Readers may ask for that, so it must not delay the other.
    checking: Arc<Mutex<()>>,
}

impl Registry {
    /// Reads the schemas that belong to the events in this directory.
    pub(crate) fn open(events: &Path) -> Result<Self, LogError> {
        let dir = events.join(DIR);
        let store = SideStore::open(dir.clone())?;
        let now = store.engine().map(|engine| read(&engine)).transpose();
        let now = now.map_err(|why| LogError::Damaged { file: dir, what: why.to_string() })?;
        let now = Arc::new(now.unwrap_or_default());
        let parts = AtomicUsize::new(now.0.values().map(|versions| versions.parts()).sum());
        let (adding, checking) = Default::default();
        Ok(Self { store, now: RwLock::new(now), parts, adding, checking })
    }

    pub(crate) fn now(&self) -> Arc<Schemas> {
        Arc::clone(&self.now.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn close(&self) {
        self.store.close();
    }

    /// Stores the versions of a type after the `known` ones, and then uses them.
    fn keep(&self, event_type: &str, versions: Versions, known: &Versions) -> Result<(), Problem> {
        let events = versions.all().skip(known.last()).map(|version| Event {
            stream: event_type.into(),
            event_type: "Registered".into(),
            data: serde_json::to_vec(version).expect("its keys are texts"),
            ..Event::default()
        });
        self.store.append(Append { events: events.collect(), ..Append::default() })?;
        stop_point::reach("after_schema_sync");
        self.parts.fetch_add(versions.parts() - known.parts(), Ordering::Relaxed);
        // The other types are copied only if a request is using them.
        let mut now = self.now.write().unwrap_or_else(PoisonError::into_inner);
        Arc::make_mut(&mut now).0.insert(event_type.into(), Arc::new(versions));
        Ok(())
    }

    fn check_room(&self, versions: &Versions, known: &Versions) -> Result<(), Problem> {
        if known.last() == 0 && self.now().0.len() >= TYPES_MAX {
            return Err(bad(format!("{TYPES_MAX} event types have a schema, which is the limit")));
        }
        match self.parts.load(Ordering::Relaxed) + versions.parts() - known.parts() {
            ..=PARTS_MAX => Ok(()),
            parts => {
                Err(bad(format!("all schemas would have {parts} parts; the limit is {PARTS_MAX}")))
            }
        }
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
    let Registry { adding, checking, .. } = events.schemas();
    let turn = Arc::clone(if keeps { adding } else { checking }).lock_owned().await;
    let ((_caller, cancel), reader) = (cancel::pair(events.ending()), events.clone());
    let offer = move |store: &Engine| {
        // The turn lasts until the work has noticed that its caller is gone.
        let (_turn, registry) = (turn, events.schemas());
        let known = registry.now().0.get(&declared.event_type).cloned().unwrap_or_default();
        let (versions, events_tried) = checked(store, &declared, &known, &cancel)?;
        let (version, new) = (versions.last() as u32, (versions.last() - known.last()) as u32);
        let event_type = declared.event_type;
        registry.check_room(&versions, &known)?;
        if keeps && new > 0 {
            registry.keep(&event_type, versions, &known)?;
            events.refresh();
            tracing::info!(event_type, version, "a schema was registered");
        }
        Ok(AcceptedSchema { event_type, version, new, events_tried })
    };
    reader.read(offer).await?
}

/// All versions of a type, and how many stored events were tried with the new ones.
fn checked(
    store: &Engine,
    declared: &Declared,
    known: &Versions,
    cancel: &Cancel,
) -> Result<(Versions, u64), Problem> {
    let try_on = |versions: &Versions| {
        history::try_on(store, &declared.event_type, versions, known.last(), cancel)
    };
    let compared = declared.after_unless(known, &|| cancel.is_set());
    cancel.check()?;
    let refused = match compared {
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

fn bad(why: String) -> Problem {
    Problem::new(&codes::BAD_SCHEMA, why)
}
