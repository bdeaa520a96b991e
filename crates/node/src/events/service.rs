//! The event store of a node.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use handfast_wire::Upcast;
use handfast_events::{
    Engine, Store,
    store::{Append, Command, Position, Receipt, Refusal},
};
use handfast_log::LogError;
use handfast_runtime::{now_ms, stop_point};
use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge},
    registry::{Registry, Unit},
};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::{Notify, Semaphore, oneshot, watch},
    task::{block_in_place, spawn_blocking},
};

use super::{
    Writer, clock, open,
    recent::{self, Recent},
    retention::Retention,
};
use crate::{http::Problem, schemas, snapshots::Snapshots, subjects::Subjects};

/// The directory of the store within the data directory.
const DIR: &str = "events";
/// How often [`Events::stop`] looks whether the last reader has ended.
const READERS_WAIT: Duration = Duration::from_millis(1);
/// Most pages that are read at once. Only a page that is complete counts in the memory budget.
const PAGES_MAX: usize = 16;

/// The event store of a node, in a directory of its own. Cheap to clone.
#[derive(Clone)]
pub struct Events(Arc<Shared>);

struct Shared {
    dir: PathBuf,
    /// `None` once it is closed.
    engine: Mutex<Option<Arc<Engine>>>,
    /// How many commands are under way.
    running: AtomicUsize,
    done: Arc<Done>,
    /// For readers that want the latest versions.
    writer: Writer,
    snapshots: Snapshots,
    retention: Retention,
    pages: Arc<Semaphore>,
    slow_searches: Arc<Semaphore>,
    /// Whether followers must end.
    ending: watch::Sender<bool>,
}

/// What happens when a command is done. It is no part of [`Shared`], because the store's own thread
/// uses it, and must never be the last one that uses the store.
struct Done {
    recent: Arc<Recent>,
    /// Notified after each append.
    appended: Notify,
    appends: Counter,
    events: Counter,
    conflicts: Counter,
}

impl Done {
    /// `deletes` tells whether the command may have deleted events.
    fn tell(&self, deletes: bool, result: &Result<Receipt, Refusal>) {
        stop_point::reach("after_event_sync");
        match result {
            Ok(_) if deletes => self.recent.forget(),
            Ok(Receipt { versions, is_repeated: false, .. }) if !versions.is_empty() => {
                self.recent.tell();
                self.appended.notify_waiters();
                self.appends.inc();
                self.events.inc_by(versions.len() as u64);
            }
            // A reset of the clock has used a position.
            Ok(Receipt { first: 1.., is_repeated: false, .. }) => {
                self.recent.tell();
                self.appended.notify_waiters();
            }
            Err(Refusal::Conflict(_)) => drop(self.conflicts.inc()),
            _ => {}
        }
    }
}

/// The event store is closed.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the event store is being closed")]
pub struct Closed;

impl Events {
    /// Opens the store in the directory `events` of the data directory. `on_broken` is called if it
    /// fails. The process must then stop, since it is not known what the store holds.
    ///
    /// # Errors
    /// The store could not be opened; nothing has happened.
    pub fn start(
        data_dir: &Path,
        on_broken: impl FnOnce(LogError) + Send + 'static,
    ) -> Result<Self, LogError> {
        let dir = data_dir.join(DIR);
        let engine = Arc::new(open::of_users(data_dir, &dir)?);
        let failed = |file, error: &LogError| LogError::Io {
            doing: "append to",
            file,
            cause: error.to_string().into(),
        };
        let file = dir.clone();
        let registry = Arc::new(schemas::Registry::open(&dir)?);
        let subjects = Arc::new(Subjects::open(data_dir)?);
        let snapshots = Snapshots::new(data_dir, Arc::clone(&subjects));
        let retention = Retention::open(&dir)?;
        let writer = Writer { registry, subjects, upcast: Upcast::Latest };
        let recent =
            recent::start(&engine, writer.clone(), move |error| on_broken(failed(file, error)));
        let (appends, events, conflicts) = <(Counter, Counter, Counter)>::default();
        Ok(Self(Arc::new(Shared {
            dir,
            engine: Mutex::new(Some(engine)),
            running: AtomicUsize::new(0),
            done: Arc::new(Done { recent, appended: Notify::new(), appends, events, conflicts }),
            writer,
            snapshots,
            retention,
            pages: Arc::new(Semaphore::new(PAGES_MAX)),
            slow_searches: Arc::new(Semaphore::new(1)),
            ending: watch::Sender::new(false),
        })))
    }

    /// The store, for reading. Its calls may block.
    ///
    /// # Errors
    /// It is closed.
    pub fn store(&self) -> Result<Arc<Engine>, Closed> {
        self.0.engine.lock().unwrap_or_else(PoisonError::into_inner).clone().ok_or(Closed)
    }

    /// Reads the store on a thread that may block.
    ///
    /// # Errors
    /// It is closed.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Engine) -> T + Send + 'static,
    ) -> Result<T, Closed> {
        let store = self.store()?;
        // It is cancelled only when the process ends.
        spawn_blocking(move || read(&store)).await.map_err(|_| Closed)
    }

    /// As [`Events::read`], for a read that may need some megabytes.
    pub(crate) async fn read_page<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Engine) -> T + Send + 'static,
    ) -> Result<T, Closed> {
        let turn = Arc::clone(&self.0.pages).acquire_owned().await;
        // The turn is over when the page is taken or dropped.
        self.read(move |store| (read(store), turn)).await.map(|(page, _)| page)
    }

    /// Carries out a command. Its result is durable on return. If the returned future is dropped,
    /// the command may be carried out all the same.
    ///
    /// # Errors
    /// As [`Refusal`] says.
    pub async fn carry_out(&self, command: Command) -> Result<Receipt, Refusal> {
        let store = self.store()?;
        let may_block = Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread;
        let is_idle = self.0.running.load(Relaxed) == 0;
        let (command, searched) = self.search(&store, command, may_block && is_idle).await?;
        stop_point::reach("before_event_write");
        let deletes = deletes(&command);
        let running = Running::begin(&self.0.running);
        // Whoever is alone writes and syncs itself, which saves two wake-ups of threads. All others
        // share the syncs of the store's thread.
        if running.is_alone && may_block {
            let result = block_in_place(|| store.carry_out_searched(command, searched, now_ms()));
            self.0.done.tell(deletes, &result);
            return result;
        }
        let (answer, result) = oneshot::channel();
        let done = Arc::clone(&self.0.done);
        let tell = move |result| {
            done.tell(deletes, &result);
            // The caller may have gone.
            drop(answer.send(result));
        };
        store.submit_searched(command, searched, now_ms(), Box::new(tell));
        drop(store);
        // Without a result, the store has failed.
        result.await.unwrap_or_else(|_| Err(Refusal::Unknown(Arc::new(LogError::Broken))))
    }

    /// Waits until there is an event at this position.
    ///
    /// # Errors
    /// The store is being closed.
    pub(crate) async fn reached(&self, position: Position) -> Result<(), Closed> {
        let mut ending = self.ending();
        loop {
            let appended = self.0.done.appended.notified();
            if self.store()?.last_position() >= position {
                return Ok(());
            }
            tokio::select! {
                () = appended => {}
                _ = ending.wait_for(|ending| *ending) => return Err(Closed),
            }
        }
    }

    pub(crate) fn schemas(&self) -> &schemas::Registry {
        &self.0.writer.registry
    }

    pub(crate) fn subjects(&self) -> &Subjects {
        &self.0.writer.subjects
    }

    pub(crate) fn snapshots(&self) -> &Snapshots {
        &self.0.snapshots
    }

    pub(super) fn retention(&self) -> &Retention {
        &self.0.retention
    }

    pub(super) fn slow_searches(&self) -> Arc<Semaphore> {
        Arc::clone(&self.0.slow_searches)
    }

    /// Writes events for a reader that wants these versions, which must exist.
    pub(crate) fn writer(&self, upcast: Upcast) -> Result<Writer, Problem> {
        self.schemas().now().check_upcast(&upcast)?;
        Ok(Writer { upcast, ..self.0.writer.clone() })
    }

    /// Stored events read otherwise from now on: a schema is new, or a subject is forgotten.
    pub(crate) fn refresh(&self) {
        self.recent().forget();
    }

    pub(super) fn recent(&self) -> &Arc<Recent> {
        &self.0.done.recent
    }

    /// Becomes true when followers must end.
    pub(crate) fn ending(&self) -> watch::Receiver<bool> {
        self.0.ending.subscribe()
    }

    /// Ends the answers to all followers. They can go on where they were after the next start.
    pub fn end_followers(&self) {
        self.0.ending.send_replace(true);
    }

    /// Finishes what was submitted, and closes the store.
    pub async fn stop(&self) {
        self.end_followers();
        let engine = self.0.engine.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some(mut engine) = engine else { return };
        // Readers end after their page. Nothing signals that the last one has.
        let engine = loop {
            match Arc::try_unwrap(engine) {
                Ok(engine) => break engine,
                Err(shared) => engine = shared,
            }
            tokio::time::sleep(READERS_WAIT).await;
        };
        // Whoever uses one of these holds the engine, too.
        let Writer { registry, subjects, .. } = self.0.writer.clone();
        let events = self.clone();
        let close = move || {
            events.retention().close();
            registry.close();
            subjects.close();
            engine.close()
        };
        if let Ok(Err(error)) = spawn_blocking(close).await {
            tracing::warn!(%error, "the next start has to read more of the event store");
        }
    }

    /// Adds the metrics.
    pub async fn register(&self, metrics: &mut Registry) {
        let Done { recent, appends, events, conflicts, .. } = &*self.0.done;
        for (name, help, counter) in [
            ("event_appends", "Appends to the event store", appends),
            ("events", "Events that were appended", events),
            ("event_conflicts", "Appends refused because a check failed", conflicts),
        ] {
            metrics.register(name, help, counter.clone());
        }
        let gauge = |value: u64| -> Gauge {
            let gauge = Gauge::default();
            gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
            gauge
        };
        let followers = gauge(recent.followers() as u64);
        metrics.register("event_followers", "Callers that follow events", followers);
        let dir = self.0.dir.clone();
        let read = self.read(move |store| {
            (store.last_position(), clock::ahead_ms(store), size(&dir).unwrap_or(0))
        });
        if let Ok((last, ahead_ms, bytes)) = read.await {
            let help = "How far the times of new events are ahead of the machine's clock";
            let ahead = gauge(ahead_ms / 1_000);
            metrics.register_with_unit("event_clock_ahead", help, Unit::Seconds, ahead);
            metrics.register("event_last_position", "Position of the last event", gauge(last));
            let help = "Size of the event store on disk";
            metrics.register_with_unit("event_store", help, Unit::Bytes, gauge(bytes));
        }
    }
}

/// A command that is under way.
struct Running<'a> {
    count: &'a AtomicUsize,
    is_alone: bool,
}

impl<'a> Running<'a> {
    fn begin(count: &'a AtomicUsize) -> Self {
        Self { count, is_alone: count.fetch_add(1, Relaxed) == 0 }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Relaxed);
    }
}

/// Whether the command may delete events.
fn deletes(command: &Command) -> bool {
    matches!(command, Command::Append(Append { changes, .. }) if !changes.is_empty())
}

/// The size of the files in a directory, and in those below it.
fn size(dir: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        // It may just have been removed.
        let Ok(file) = entry.metadata() else { continue };
        bytes += if file.is_dir() { size(&entry.path())? } else { file.len() };
    }
    Ok(bytes)
}
