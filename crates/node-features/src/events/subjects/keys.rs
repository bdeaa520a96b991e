//! Creates, reads and destroys the encryption keys of subjects, the persons whose data in events
//! must be erasable.
//!
//! Each subject has a stream in an internal event store. To forget a subject appends `Forgotten`
//! and deletes the stream's earlier events, which overwrites the key on disk. Later personal data
//! gets a new `Key`.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use handfast_events::{
    limits::EVENTS_MAX,
    query::{Filter, Item, Query},
    store::{
        Append, Change, Check, Event, Expect, From, Position, ReadError, Recorded, Refusal, Version,
    },
};
use handfast_log::LogError;
use handfast_node_base::problem::{Problem, codes};
use handfast_runtime::stop_point;
use handfast_storage::{Restored, Storage, StoreName};
use handfast_wire as wire;

use super::cipher::Key;
use crate::events::side::SideStore;

const KEY: &str = "Key";
const FORGOTTEN: &str = "Forgotten";
/// How many of the last records a start looks through: more than can be under way at a crash.
const RECOVERED_RECORDS_MAX: u64 = 100_000;
/// The longest wait until a key is overwritten.
const OVERWRITE_WITHIN: Duration = Duration::from_secs(10);

/// The keys of all subjects. Its calls block.
pub(crate) struct Subjects(SideStore);

/// What is stored of a subject.
#[derive(Default)]
pub(super) struct StoredSubject {
    /// The current key, with the time of its creation in milliseconds.
    pub key: Option<(Key, u64)>,
    /// The last destruction of a key of this subject.
    pub forgotten: Option<Forgotten>,
    version: Version,
}

/// A key that was destroyed.
pub(super) struct Forgotten {
    pub subject: String,
    pub position: Position,
    pub at_ms: u64,
    /// Who asked for it, and why.
    pub why: wire::RawJson,
}

impl Forgotten {
    fn of(event: &Recorded<'_>) -> Self {
        let why = serde_json::from_slice(event.metadata).unwrap_or_default();
        Self { subject: event.stream.into(), position: event.position, at_ms: event.at_ms, why }
    }
}

impl Subjects {
    pub(crate) fn new(storage: &Arc<dyn Storage>) -> Self {
        Self(SideStore { storage: Arc::clone(storage), name: StoreName::Subjects })
    }

    pub(super) fn can_destroy_keys(&self) -> bool {
        self.0.storage.can_destroy_subject_keys()
    }

    pub(super) fn stored(&self, name: &str) -> Result<StoredSubject, Problem> {
        let Some(engine) = self.0.get() else { return Ok(StoredSubject::default()) };
        let mut before = None;
        loop {
            let mut stored = StoredSubject::default();
            let stream = engine.read_stream(name, From::Up(1), 2, &mut |event| {
                match event.data.try_into() {
                    Ok(key) => stored.key = Some((Key(key), event.at_ms)),
                    Err(_) => stored.forgotten = Some(Forgotten::of(&event)),
                }
                stored.version = event.version;
                ControlFlow::Continue(())
            });
            let stream = stream.map_err(unreadable)?;
            // Otherwise it was cut while it was read. Then there is a newer state.
            if stored.version == stream.last || before.replace(stream.last) == Some(stream.last) {
                return Ok(StoredSubject { version: stream.last, ..stored });
            }
            engine.wait(engine.last_position(), Duration::from_millis(10));
        }
    }

    pub(super) fn show(&self, name: String) -> Result<wire::Subject, Problem> {
        let StoredSubject { key, forgotten, version: 1.. } = self.stored(&name)? else {
            return Err(unknown(&name));
        };
        let key_since_ms = key.map(|key| key.1);
        let forgotten_at_ms = forgotten.map(|last| last.at_ms);
        Ok(wire::Subject { name, key_since_ms, forgotten_at_ms })
    }

    /// The keys of subjects, with their times. Those that are missing are made and synced.
    pub(super) fn keys<'a>(
        &self,
        names: &BTreeSet<&'a str>,
    ) -> Result<BTreeMap<&'a str, (Key, u64)>, Problem> {
        let mut keys = BTreeMap::new();
        loop {
            let mut append = Append::default();
            for name in names {
                if keys.contains_key(name) || append.events.len() == EVENTS_MAX {
                    continue;
                }
                match self.stored(name)? {
                    StoredSubject { key: Some(key), .. } => drop(keys.insert(*name, key)),
                    StoredSubject { version, .. } => {
                        add(&mut append, name, version, KEY, &Key::new().0)
                    }
                }
            }
            if append.events.is_empty() {
                return Ok(keys);
            }
            self.append_unless_changed(append)?;
            stop_point::reach("after_key_made");
        }
    }

    /// A key for what was computed from the data of these subjects. `None` if one of them was ever
    /// forgotten: with its new key, data from before could be kept.
    pub(crate) fn key_of_all(&self, names: &BTreeSet<String>) -> Option<Key> {
        let keys = names.iter().map(|name| match self.stored(name) {
            Ok(StoredSubject { key: Some((key, _)), forgotten: None, .. }) => Some(key),
            _ => None,
        });
        Some(Key::of_all(&keys.collect::<Option<Vec<_>>>()?))
    }

    /// The subjects that were forgotten last; after a restore all of them, because the keys may be
    /// much newer than the events.
    pub(super) fn lately_forgotten(&self) -> Result<Vec<Forgotten>, Problem> {
        let Some(engine) = self.0.get() else { return Ok(Vec::new()) };
        let items = vec![Item { types: vec![FORGOTTEN.into()], tags: Vec::new() }];
        let filter = Filter { query: Query { items }, ..Filter::default() };
        let mut all = Vec::new();
        let last = engine.last_position();
        let is_restored = !matches!(Restored::of(&*self.0.storage), Ok(None));
        let mut after = if is_restored { 0 } else { last.saturating_sub(RECOVERED_RECORDS_MAX) };
        while after < last {
            after = engine.read(after, &filter, EVENTS_MAX, &mut |event| {
                all.push(Forgotten::of(&event));
                ControlFlow::Continue(())
            })?;
        }
        Ok(all)
    }

    /// Destroys the key of a subject. If the subject has no key, this returns the previous
    /// destruction, unless `anyway` asks to record a new one.
    pub(super) fn forget(
        &self,
        name: &str,
        mut anyway: bool,
        why: &str,
    ) -> Result<Forgotten, Problem> {
        let forgotten = loop {
            let version = match self.stored(name)? {
                StoredSubject { key: None, forgotten: Some(forgotten), .. } if !anyway => {
                    break forgotten;
                }
                StoredSubject { version: 0, .. } if !anyway => return Err(unknown(name)),
                StoredSubject { version, .. } => version,
            };
            let changes = vec![Change::Cut { stream: name.into(), before: version + 1 }];
            let mut append = Append { changes, ..Append::default() };
            add(&mut append, name, version, FORGOTTEN, &[]);
            append.events[0].metadata = why.into();
            self.append_unless_changed(append)?;
            anyway = false;
        };
        let began = Instant::now();
        while self.0.get().is_some_and(|engine| engine.is_deleting(name)) {
            if began.elapsed() > OVERWRITE_WITHIN {
                let detail = "the key is not used any more, but may still be on disk";
                return Err(Problem::new(&codes::NOT_WRITTEN, detail));
            }
            thread::sleep(Duration::from_millis(1));
        }
        Ok(forgotten)
    }

    /// Appends, unless another request has changed one of the subjects. Callers read them again.
    fn append_unless_changed(&self, append: Append) -> Result<(), Problem> {
        match self.0.append(append) {
            Ok(_) | Err(Refusal::Conflict(_)) => Ok(()),
            Err(refusal) => Err(refusal.into()),
        }
    }
}

/// Adds an event to a subject's stream that is at this version.
fn add(append: &mut Append, name: &str, version: Version, event_type: &str, data: &[u8]) {
    let stream = name.to_owned();
    let event_type = event_type.into();
    let data = data.into();
    append.checks.push(Check::Stream { stream: stream.clone(), expect: Expect::Version(version) });
    append.events.push(Event { stream, event_type, data, ..Event::default() });
}

fn unknown(name: &str) -> Problem {
    Problem::new(&codes::NO_SUCH_SUBJECT, format!("subject `{name}` has no key"))
}

fn unreadable(error: ReadError) -> Problem {
    match error {
        // The key may well be there.
        ReadError::Log(LogError::Unavailable { .. } | LogError::Deposed { .. }) => error.into(),
        _ => Problem::new(&codes::SUBJECT_KEY_LOST, format!("in the store `subjects`: {error}")),
    }
}
