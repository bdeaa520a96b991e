//! Registers the schemas of event types, and keeps them all in memory for appends and reads.
//!
//! A new version is accepted only if it is compatible with the earlier versions and with the stored
//! events, because it cannot be changed later. Schemas are durable in an internal event store, with
//! a stream for each event type and an event for each version.

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use handfast_events::{
    NodeStore, limits,
    query::Filter,
    store::{Append, Event},
};
use handfast_log::LogError;
use handfast_node_base::{
    platform::scope::Scope,
    problem::{Problem, codes},
};
use handfast_runtime::stop_point;
use handfast_schema::{Declared, Refused, Version, Versions};
use handfast_storage::{Storage, StoreName};
use handfast_wire::AcceptedSchema;
use parking_lot::RwLock;
use tokio::sync::Mutex;

use super::{
    Schemas,
    cancel::{self, Cancel},
    history,
};
use crate::events::{Events, side::SideStore};

const DAMAGED_CURE: &str = "Put back a copy of it, which is `events/schemas` in a data directory. \
                            Transactions are intact.";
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
    /// One schema at a time is checked without being registered. Readers may ask for that, so it
    /// has its own lock and does not delay registrations.
    checking: Arc<Mutex<()>>,
}

impl Registry {
    /// Reads the schemas of a storage.
    pub(crate) fn open(storage: &Arc<dyn Storage>) -> Result<Self, LogError> {
        let store = SideStore { storage: Arc::clone(storage), name: StoreName::Schemas };
        let now = Arc::new(read(&store)?);
        let parts = AtomicUsize::new(now.0.values().map(|versions| versions.parts()).sum());
        let (adding, checking) = Default::default();
        Ok(Self { store, now: RwLock::new(now), parts, adding, checking })
    }

    pub(crate) fn now(&self) -> Arc<Schemas> {
        Arc::clone(&self.now.read())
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
        let mut now = self.now.write();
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

fn read(store: &SideStore) -> Result<Schemas, LogError> {
    let Some(engine) = store.get() else { return Ok(Schemas::default()) };
    let (mut types, mut after) = (BTreeMap::<String, Vec<_>>::new(), 0);
    while after < engine.last_position() {
        let read = engine.read(after, &Filter::default(), 1_000, &mut |event| {
            let version = serde_json::from_slice::<Version>(event.data);
            types.entry(event.stream.into()).or_default().push(version);
            ControlFlow::Continue(())
        });
        after = read.map_err(|error| store.unreadable(error, DAMAGED_CURE))?;
    }
    let mut schemas = Schemas::default();
    for (name, versions) in types {
        let versions = versions.into_iter().collect::<Result<Vec<_>, _>>();
        let versions = versions.map_err(|why| store.damaged(why, DAMAGED_CURE))?;
        let versions =
            Versions::stored(versions).map_err(|why| store.damaged(why, DAMAGED_CURE))?;
        schemas.0.insert(name, Arc::new(versions));
    }
    Ok(schemas)
}

/// Checks a schema, and registers its new versions if `keeps`.
pub(super) async fn offer(
    events: &Events,
    declared: Declared,
    keeps: bool,
) -> Result<AcceptedSchema, Problem> {
    events.scope().check_name("type", &declared.event_type)?;
    limits::name("type", &declared.event_type).map_err(|why| bad(why.to_string()))?;
    let Registry { adding, checking, .. } = events.schemas();
    let turn = Arc::clone(if keeps { adding } else { checking }).lock_owned().await;
    let (_caller, cancel) = cancel::pair(events.ending());
    let offer = move |events: &Events, store: &dyn NodeStore| {
        // The lock is held until the work has noticed that its caller is gone.
        let _turn = turn;
        let registry = events.schemas();
        let known = registry.now().0.get(&declared.event_type).cloned().unwrap_or_default();
        let (versions, events_tried) =
            checked((store, events.scope()), &declared, &known, &cancel)?;
        let version = versions.last() as u32;
        let new = (versions.last() - known.last()) as u32;
        let event_type = declared.event_type;
        registry.check_room(&versions, &known)?;
        if keeps && new > 0 {
            registry.keep(&event_type, versions, &known)?;
            events.refresh();
            tracing::info!(event_type, version, "a schema was registered");
        }
        Ok(AcceptedSchema { event_type, version, new, events_tried })
    };
    events.write(offer).await?
}

/// All versions of a type, and how many stored events were tried with the new ones.
fn checked(
    store: (&dyn NodeStore, &Scope),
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
